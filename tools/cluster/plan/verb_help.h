/* The texts of `--cluster help`: what each verb does, and what its options mean for it. */
#pragma once

struct verb_option {
    const char *syntax; /* As in "--cluster-wait <seconds>". NULL ends a list. */
    const char *meaning;
};

struct verb_help {
    const char *group; /* The title of the task that this verb and the next ones serve, or NULL. */
    const char *name;
    const char *summary;
    const char *text;    /* Some lines, each with its line end. */
    const char *example; /* The words after the verb. */
    const struct verb_option *options;
};

/* In the order of the overview. The last one has no name. */
extern const struct verb_help verb_helps[];

const struct verb_help *verb_help_find(const char *name); /* NULL: there is no such verb. */
