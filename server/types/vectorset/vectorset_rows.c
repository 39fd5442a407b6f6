/* The commands of vector sets as rows: see command/command.h. */
#include "server/command/arguments.h"
#include "server/types/vectorset/vectorset_internal.h"

static const char *const varying_tips[] = {"nondeterministic_output", NULL};

static const struct argument values_arguments[] = {
    {.name = "count", .kind = ARGUMENT_INTEGER},
    {.name = "number", .kind = ARGUMENT_DOUBLE, .is_multiple = true},
    {.name = NULL},
};

static const struct argument vector_arguments[] = {
    {.name = "blob", .kind = ARGUMENT_STRING, .token = "FP32"},
    {.name = "values", .kind = ARGUMENT_BLOCK, .token = "VALUES", .children = values_arguments},
    {.name = NULL},
};

static const struct argument form_arguments[] = {
    {.name = "noquant", .kind = ARGUMENT_PURE_TOKEN, .token = "NOQUANT"},
    {.name = "q8", .kind = ARGUMENT_PURE_TOKEN, .token = "Q8"},
    {.name = "bin", .kind = ARGUMENT_PURE_TOKEN, .token = "BIN"},
    {.name = NULL},
};

static const struct argument vadd_arguments[] = {
    {.name = "key", .kind = ARGUMENT_KEY},
    {.name = "dim", .kind = ARGUMENT_INTEGER, .token = "REDUCE", .is_optional = true},
    {.name = "vector", .kind = ARGUMENT_ONE_OF, .children = vector_arguments},
    {.name = "element", .kind = ARGUMENT_STRING},
    {.name = "cas", .kind = ARGUMENT_PURE_TOKEN, .token = "CAS", .is_optional = true},
    {.name = "form", .kind = ARGUMENT_ONE_OF, .is_optional = true, .children = form_arguments},
    {.name = "effort", .kind = ARGUMENT_INTEGER, .token = "EF", .is_optional = true},
    {.name = "attributes", .kind = ARGUMENT_STRING, .token = "SETATTR", .is_optional = true},
    {.name = "links", .kind = ARGUMENT_INTEGER, .token = "M", .is_optional = true},
    {.name = NULL},
};

static const struct argument vrange_arguments[] = {
    {.name = "key", .kind = ARGUMENT_KEY},
    {.name = "start", .kind = ARGUMENT_STRING},
    {.name = "end", .kind = ARGUMENT_STRING},
    {.name = "count", .kind = ARGUMENT_INTEGER, .is_optional = true},
    {.name = NULL},
};

static const struct argument target_arguments[] = {
    {.name = "element", .kind = ARGUMENT_STRING, .token = "ELE"},
    {.name = "blob", .kind = ARGUMENT_STRING, .token = "FP32"},
    {.name = "values", .kind = ARGUMENT_BLOCK, .token = "VALUES", .children = values_arguments},
    {.name = NULL},
};

static const struct argument vsim_arguments[] = {
    {.name = "key", .kind = ARGUMENT_KEY},
    {.name = "target", .kind = ARGUMENT_ONE_OF, .children = target_arguments},
    {.name = "withscores", .kind = ARGUMENT_PURE_TOKEN, .token = "WITHSCORES", .is_optional = true},
    {.name = "withattribs",
     .kind = ARGUMENT_PURE_TOKEN,
     .token = "WITHATTRIBS",
     .is_optional = true},
    {.name = "count", .kind = ARGUMENT_INTEGER, .token = "COUNT", .is_optional = true},
    {.name = "delta", .kind = ARGUMENT_DOUBLE, .token = "EPSILON", .is_optional = true},
    {.name = "effort", .kind = ARGUMENT_INTEGER, .token = "EF", .is_optional = true},
    {.name = "expression", .kind = ARGUMENT_STRING, .token = "FILTER", .is_optional = true},
    {.name = "filter_effort", .kind = ARGUMENT_INTEGER, .token = "FILTER-EF", .is_optional = true},
    {.name = "truth", .kind = ARGUMENT_PURE_TOKEN, .token = "TRUTH", .is_optional = true},
    {.name = "nothread", .kind = ARGUMENT_PURE_TOKEN, .token = "NOTHREAD", .is_optional = true},
    {.name = NULL},
};

static const struct argument key_element_arguments[] = {
    {.name = "key", .kind = ARGUMENT_KEY},
    {.name = "element", .kind = ARGUMENT_STRING},
    {.name = NULL},
};

static const struct argument vemb_arguments[] = {
    {.name = "key", .kind = ARGUMENT_KEY},
    {.name = "element", .kind = ARGUMENT_STRING},
    {.name = "raw", .kind = ARGUMENT_PURE_TOKEN, .token = "RAW", .is_optional = true},
    {.name = NULL},
};

static const struct argument vlinks_arguments[] = {
    {.name = "key", .kind = ARGUMENT_KEY},
    {.name = "element", .kind = ARGUMENT_STRING},
    {.name = "withscores", .kind = ARGUMENT_PURE_TOKEN, .token = "WITHSCORES", .is_optional = true},
    {.name = NULL},
};

static const struct argument vrandmember_arguments[] = {
    {.name = "key", .kind = ARGUMENT_KEY},
    {.name = "count", .kind = ARGUMENT_INTEGER, .is_optional = true},
    {.name = NULL},
};

static const struct argument vrestore_arguments[] = {
    {.name = "key", .kind = ARGUMENT_KEY},
    {.name = "first", .kind = ARGUMENT_INTEGER},
    {.name = "payload", .kind = ARGUMENT_STRING},
    {.name = NULL},
};

static const struct argument vsetattr_arguments[] = {
    {.name = "key", .kind = ARGUMENT_KEY},
    {.name = "element", .kind = ARGUMENT_STRING},
    {.name = "attributes", .kind = ARGUMENT_STRING},
    {.name = NULL},
};

const struct command vectorset_commands[] = {
    {
        .name = "vadd",
        .arity = -5,
        .group = GROUP_MODULE,
        .class = COMMAND_CLASS_KEYS,
        .flags = COMMAND_DENY_OOM | COMMAND_WRITE,
        .keys = KEYS_AT(1, KEY_RW | KEY_INSERT | KEY_UPDATE),
        .handler = vectorset_vadd,
        .since = "8.0.0",
        .summary = "Add an element to a vector set, or update its vector.",
        .complexity = "O(log(N))",
        .arguments = vadd_arguments,
    },
    {
        .name = "vcard",
        .arity = 2,
        .group = GROUP_MODULE,
        .class = COMMAND_CLASS_KEYS,
        .flags = COMMAND_FAST | COMMAND_READONLY,
        .keys = KEYS_AT(1, KEY_RO),
        .handler = vectorset_vcard,
        .since = "8.0.0",
        .summary = "Element count of a vector set.",
        .complexity = "O(1)",
        .arguments = key_arguments,
    },
    {
        .name = "vdim",
        .arity = 2,
        .group = GROUP_MODULE,
        .class = COMMAND_CLASS_KEYS,
        .flags = COMMAND_FAST | COMMAND_READONLY,
        .keys = KEYS_AT(1, KEY_RO),
        .handler = vectorset_vdim,
        .since = "8.0.0",
        .summary = "How many dimensions the vectors of a set have.",
        .complexity = "O(1)",
        .arguments = key_arguments,
    },
    {
        .name = "vemb",
        .arity = -3,
        .element = 2,
        .group = GROUP_MODULE,
        .class = COMMAND_CLASS_KEYS,
        .flags = COMMAND_FAST | COMMAND_READONLY,
        .keys = KEYS_AT(1, KEY_RO | KEY_ACCESS),
        .handler = vectorset_vemb,
        .since = "8.0.0",
        .summary = "The vector of an element.",
        .complexity = "O(1)",
        .arguments = vemb_arguments,
    },
    {
        .name = "vgetattr",
        .arity = 3,
        .element = 2,
        .group = GROUP_MODULE,
        .class = COMMAND_CLASS_KEYS,
        .flags = COMMAND_FAST | COMMAND_READONLY,
        .keys = KEYS_AT(1, KEY_RO | KEY_ACCESS),
        .handler = vectorset_vgetattr,
        .since = "8.0.0",
        .summary = "The attributes of an element.",
        .complexity = "O(1)",
        .arguments = key_element_arguments,
    },
    {
        .name = "vinfo",
        .arity = 2,
        .group = GROUP_MODULE,
        .class = COMMAND_CLASS_KEYS,
        .flags = COMMAND_FAST | COMMAND_READONLY,
        .keys = KEYS_AT(1, KEY_RO),
        .handler = vectorset_vinfo,
        .since = "8.0.0",
        .summary = "Facts about a vector set.",
        .complexity = "O(1)",
        .arguments = key_arguments,
        .tips = varying_tips,
    },
    {
        .name = "vismember",
        .arity = 3,
        .element = 2,
        .group = GROUP_MODULE,
        .class = COMMAND_CLASS_KEYS,
        .flags = COMMAND_FAST | COMMAND_READONLY,
        .keys = KEYS_AT(1, KEY_RO),
        .handler = vectorset_vismember,
        .since = "8.0.0",
        .summary = "Whether a vector set has an element.",
        .complexity = "O(1)",
        .arguments = key_element_arguments,
    },
    {
        .name = "vlinks",
        .arity = -3,
        .element = 2,
        .group = GROUP_MODULE,
        .class = COMMAND_CLASS_KEYS,
        .flags = COMMAND_FAST | COMMAND_READONLY,
        .keys = KEYS_AT(1, KEY_RO | KEY_ACCESS),
        .handler = vectorset_vlinks,
        .since = "8.0.0",
        .summary = "The neighbours of an element in the graph.",
        .complexity = "O(1)",
        .arguments = vlinks_arguments,
        .tips = varying_tips,
    },
    {
        .name = "vrandmember",
        .arity = -2,
        .group = GROUP_MODULE,
        .class = COMMAND_CLASS_KEYS,
        .flags = COMMAND_READONLY,
        .keys = KEYS_AT(1, KEY_RO | KEY_ACCESS),
        .handler = vectorset_vrandmember,
        .since = "8.0.0",
        .summary = "Random elements of a vector set.",
        .complexity = "O(N)",
        .arguments = vrandmember_arguments,
        .tips = varying_tips,
    },
    {
        .name = "vrange",
        .arity = -4,
        .group = GROUP_MODULE,
        .class = COMMAND_CLASS_KEYS,
        .flags = COMMAND_READONLY,
        .keys = KEYS_AT(1, KEY_RO | KEY_ACCESS),
        .handler = vectorset_vrange,
        .since = "8.4.0",
        .summary = "The names in a vector set that lie between two bounds, in byte order.",
        .complexity = "O(log(N)+M), with N elements in the set and M in the reply",
        .arguments = vrange_arguments,
    },
    {
        .name = "vrem",
        .arity = 3,
        .element = 2,
        .group = GROUP_MODULE,
        .class = COMMAND_CLASS_KEYS,
        .flags = COMMAND_WRITE,
        .keys = KEYS_AT(1, KEY_RW | KEY_DELETE),
        .handler = vectorset_vrem,
        .since = "8.0.0",
        .summary = "Take an element out of a vector set.",
        .complexity = "O(1)",
        .arguments = key_element_arguments,
    },
    {
        .name = "vrestore",
        .arity = 4,
        .group = GROUP_MODULE,
        .class = COMMAND_CLASS_KEYS,
        .flags = COMMAND_DENY_OOM | COMMAND_WRITE,
        .categories = CATEGORY_DANGEROUS,
        .keys = KEYS_AT(1, KEY_RW | KEY_INSERT),
        .handler = vectorset_vrestore,
        .since = "8.0.0",
        .summary = "An internal command that adds a piece of a vector set whose slot is moving.",
        .complexity = "O(N) for the N elements of the piece.",
        .arguments = vrestore_arguments,
    },
    {
        .name = "vsetattr",
        .arity = 4,
        .element = 2,
        .group = GROUP_MODULE,
        .class = COMMAND_CLASS_KEYS,
        .flags = COMMAND_DENY_OOM | COMMAND_FAST | COMMAND_WRITE,
        .keys = KEYS_AT(1, KEY_RW | KEY_UPDATE),
        .handler = vectorset_vsetattr,
        .since = "8.0.0",
        .summary = "Set or remove the attributes of an element.",
        .complexity = "O(1)",
        .arguments = vsetattr_arguments,
    },
    {
        .name = "vsim",
        .arity = -4,
        .group = GROUP_MODULE,
        .class = COMMAND_CLASS_KEYS,
        .flags = COMMAND_READONLY,
        .keys = KEYS_AT(1, KEY_RO | KEY_ACCESS),
        .handler = vectorset_vsim,
        .since = "8.0.0",
        .summary = "The elements most similar to a vector.",
        .complexity = "O(log(N))",
        .arguments = vsim_arguments,
        .tips = varying_tips,
    },
    COMMAND_END,
};
