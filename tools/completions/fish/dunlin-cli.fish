complete -c dunlin-cli -f
complete -c dunlin-cli -n 'string match -q -- "-*" (commandline -ct)' \
    -a '(begin; dunlin-cli --help; dunlin-cli --cluster help (commandline -pc | string match -rg -- "--cluster +([a-z-]+)"); end | string match -arg -- "^ +(-[\w-]+)")'
complete -c dunlin-cli -n 'test (commandline -opc)[-1] = --cluster' -a '(dunlin-cli --cluster help | string match -arg -- "^  ([a-z][a-z-]*) ")'
