"""Turns what `dunlin-server --print-config` writes into dunlin.conf(5), as scdoc reads it."""
import re

HEAD = '''dunlin.conf(5) "" "Dunlin"

# NAME

dunlin.conf - configuration of dunlin-server

# DESCRIPTION

One option a line: its name, then its value. Words with blanks stand in quotes, sizes may be written as 10mb, and what follows
a '#' at the beginning of a line is a comment. *include* _FILE_ reads another file at this place; patterns such as conf.d/\\*.conf
are fine. Of several lines for one option the last one counts.

CONFIG SET changes many options while the server runs, and CONFIG REWRITE writes them to the file.

Each option is shown with its initial value. All of those that redis-server and valkey-server have are known; where one of them
has no effect here, its text says so.

'''
TAIL = '''
# FILES

_/etc/dunlin/dunlin.conf_
\tThe file that dunlin.service reads. Every option stands in it with its explanation.

_/etc/dunlin/NAME.conf_
\tThe file that dunlin@NAME.service reads.

# SEE ALSO

*dunlin-server*(1), *dunlin-cli*(1)
'''


def escape(text: str) -> str:
    return re.sub(r'([\\*_#`~\[\]<>|])', r'\\\1', text)


def page(printed_config: str, conf_dir: str) -> str:
    parts = [HEAD]
    explanation: list[str] = []
    names: list[str] = []
    for line in printed_config.split('\n'):
        title = re.fullmatch('### (.*) ###', line)
        option = re.match(r'#?([a-z][\w-]*) (.*)', line)
        if title:
            parts.append('# %s\n\n' % escape(title.group(1).upper()))
        elif option:
            names.append('*%s* %s' % (escape(option.group(1)), escape(option.group(2))))
        elif line.startswith('#'):
            explanation.append(line[1:].strip())
        elif names:  # An empty line ends an option.
            parts.append('%s\n\t%s\n\n' % ('++\n'.join(names), escape(' '.join(explanation))))
            explanation, names = [], []
        else:  # The end of the file's own introduction.
            explanation = []
    return ''.join(parts) + TAIL.replace('/etc/dunlin', escape(conf_dir))
