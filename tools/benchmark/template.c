#include "tools/benchmark/template.h"

#include "server/base/check.h"
#include "server/base/mem.h"
#include "server/base/number.h"

#define DIGITS_ZERO "000000000000"
#define SHARED_MAX (TEMPLATE_COUNTERS - 1)
#define TAG_PLACE "{---}" /* Of the three letters. */
#define KEY_DRAWS_MAX 1000000u

enum patch_kind {
    PATCH_NUMBER,      /* 12 digits of a fresh number. */
    PATCH_SHARED,      /* 12 digits of the request's n-th number. */
    PATCH_KEY,         /* 12 digits of the next key. */
    PATCH_KEY_IN_SLOT, /* The same, and the tag of its slot six bytes before. */
    PATCH_TAG,         /* The tag of any slot of the node. */
};

struct patch {
    size_t offset; /* From the beginning of the section. */
    uint8_t kind;
    uint8_t shared_index;
};

enum section_end { SECTION_ENDS, SECTION_VALUE, SECTION_TTL, SECTION_REPLY };

/* Bytes that do not change in length, and the argument that follows them. */
struct section {
    size_t start, len; /* In the template's text. */
    uint32_t patch_start, patch_count;
    enum section_end end;
};

struct template {
    struct buffer text;
    struct section *sections;
    uint32_t section_count;
    struct patch *patches;
    uint32_t patch_count;
    uint32_t reply_count;
    bool has_key;
    bool has_shared;
    bool has_tag;
    bool is_follow_up;
};

static void add_patch(struct template *template, enum patch_kind kind, uint8_t shared_index) {
    template->patches =
        mem_realloc(template->patches, (template->patch_count + 1) * sizeof(struct patch));
    struct section *section = &template->sections[template->section_count - 1];
    template->patches[template->patch_count++] = (struct patch){
        .offset = (uint32_t) template->text.len - section->start,
        .kind = (uint8_t)kind,
        .shared_index = shared_index,
    };
    section->patch_count++;
}

static void begin_section(struct template *template) {
    template->sections =
        mem_realloc(template->sections, (template->section_count + 1) * sizeof(struct section));
    template->sections[template->section_count++] = (struct section){
        .start = (uint32_t) template->text.len, .patch_start = template->patch_count};
}

static void end_section(struct template *template, enum section_end end) {
    struct section *section = &template->sections[template->section_count - 1];
    section->len = (uint32_t) template->text.len - section->start;
    section->end = end;
}

static bool takes(struct bytes *rest, const char *word) {
    size_t len = strlen(word);
    if (rest->len < len || memcmp(rest->data, word, len) != 0) return false;
    *rest = bytes_from(*rest, len);
    return true;
}

/* `__rand_1st__` and so on: 1 .. 9, or 0 when there is none. */
static uint8_t take_shared_name(struct bytes *rest) {
    static const char *const names[SHARED_MAX] = {"__rand_1st__", "__rand_2nd__", "__rand_3rd__",
                                                  "__rand_4th__", "__rand_5th__", "__rand_6th__",
                                                  "__rand_7th__", "__rand_8th__", "__rand_9th__"};
    if (rest->len < 7 || memcmp(rest->data, "__rand_", 7) != 0) return 0;
    for (uint8_t i = 0; i < SHARED_MAX; i++) {
        if (takes(rest, names[i])) return i + 1;
    }
    return 0;
}

/* Appends the name of a key: "key:" and digits, or in a cluster "key:{tag}:" and digits. */
static void append_key(struct template *template, const struct template_rules *rules) {
    buffer_append_text(&template->text, rules->key_prefix);
    if (rules->is_cluster) buffer_append_text(&template->text, TAG_PLACE ":");
    add_patch(template, rules->is_cluster ? PATCH_KEY_IN_SLOT : PATCH_KEY, 0);
    buffer_append_text(&template->text, DIGITS_ZERO);
    template->has_key = true;
}

/* Appends an argument, its placeholders replaced by room for their contents. */
static void append_expanded(struct template *template, struct bytes argument,
                            const struct template_rules *rules) {
    struct buffer *text = &template->text;
    while (argument.len > 0) {
        uint8_t shared = 0;
        if (takes(&argument, "__key__")) {
            append_key(template, rules);
        } else if (takes(&argument, "__data__")) {
            buffer_append(text, rules->values->text.data, value_sizes_min(&rules->values->sizes));
        } else if (rules->has_random && takes(&argument, "__rand_int__")) {
            add_patch(template, PATCH_NUMBER, 0);
            buffer_append_text(text, DIGITS_ZERO);
        } else if (rules->has_random && (shared = take_shared_name(&argument)) > 0) {
            add_patch(template, PATCH_SHARED, shared - 1);
            template->has_shared = true;
            buffer_append_text(text, DIGITS_ZERO);
        } else if (rules->is_cluster && takes(&argument, "{tag}")) {
            buffer_append_u8(text, '{');
            add_patch(template, PATCH_TAG, 0);
            template->has_tag = true;
            buffer_append_text(text, "---}");
        } else {
            buffer_append_u8(text, argument.data[0]);
            argument = bytes_from(argument, 1);
        }
    }
}

static bool is_piece(struct bytes argument, const struct template_rules *rules) {
    return bytes_equal_text(argument, "__data__") &&
           (rules->values->is_marked || rules->values->is_distinct ||
            !value_sizes_are_fixed(&rules->values->sizes));
}

/* An argument is expanded twice: first to compute its length, which is written before it. */
static void append_argument(struct template *template, struct bytes argument,
                            const struct template_rules *rules) {
    struct template trial = {0};
    begin_section(&trial);
    append_expanded(&trial, argument, rules);
    buffer_append_format(&template->text, "$%zu\r\n", trial.text.len);
    buffer_deinit(&trial.text);
    mem_free(trial.sections);
    mem_free(trial.patches);
    append_expanded(template, argument, rules);
    buffer_append_text(&template->text, "\r\n");
}

struct template *template_create(void) {
    struct template *template = mem_alloc_zero(sizeof(*template));
    begin_section(template);
    return template;
}

void template_add(struct template *template, const struct bytes *argv, uint32_t argc,
                  const struct template_rules *rules) {
    template->is_follow_up = rules->is_follow_up;
    buffer_append_format(&template->text, "*%u\r\n", argc);
    for (uint32_t i = 0; i < argc; i++) {
        bool is_ttl = bytes_equal_text(argv[i], "__ttl__");
        bool is_reply = rules->is_follow_up && bytes_equal_text(argv[i], "__reply__");
        if (is_ttl || is_reply || is_piece(argv[i], rules)) {
            end_section(template, is_ttl ? SECTION_TTL : is_reply ? SECTION_REPLY : SECTION_VALUE);
            begin_section(template);
        } else {
            append_argument(template, argv[i], rules);
        }
    }
    end_section(template, SECTION_ENDS);
    template->reply_count++;
}

void template_add_line(struct template *template, struct bytes text) {
    buffer_append_bytes(&template->text, text);
    end_section(template, SECTION_ENDS);
    template->reply_count++;
}

uint32_t template_reply_count(const struct template *template) {
    return template->reply_count;
}

void template_destroy(struct template *template) {
    if (template == NULL) return;
    buffer_deinit(&template->text);
    mem_free(template->sections);
    mem_free(template->patches);
    mem_free(template);
}

size_t template_fixed_len(const struct template *template) {
    return template->section_count == 1 ? template->text.len : 0;
}

bool template_has_key(const struct template *template) {
    return template->has_key;
}

bool template_round_is_over(const struct template_source *source) {
    const _Atomic uint64_t *round =
        source->owner != NULL ? &source->owner->key_round : &source->rounds->keys;
    return atomic_load_explicit(round, memory_order_relaxed) >= source->keys.key_count;
}

static void write_digits(uint64_t number, uint8_t out[TEMPLATE_DIGITS]) {
    uint32_t high = (uint32_t)(number / 1000000 % 1000000);
    uint32_t low = (uint32_t)(number % 1000000);
    for (int i = 5; i >= 0; i--) {
        out[i] = (uint8_t)('0' + high % 10);
        out[i + 6] = (uint8_t)('0' + low % 10);
        high /= 10;
        low /= 10;
    }
}

/* `counter`: 0 for __rand_int__, n for its n-th brother. */
static uint64_t next_number(struct template_source *source, uint32_t counter) {
    if (!source->is_sequential) return rng_below(&source->rng, source->random_range);
    return atomic_fetch_add_explicit(&source->rounds->numbers[counter], 1, memory_order_relaxed) %
           source->random_range;
}

static void write_tag(const struct template_source *source, uint64_t slot, uint8_t *out) {
    memcpy(out, source->tags->texts[slot], SLOT_TAG_LEN);
}

static uint64_t slot_of_key(uint64_t key) {
    return key * 0x9e3779b97f4a7c15u >> 50; // The upper 14 bits: any slot.
}

/* The next key that is on the node. If the node has none of so few keys, takes any: the node will
 * redirect. */
static uint64_t next_key_in_slot(struct template_source *source) {
    uint64_t key = 0;
    for (uint32_t i = 0; i < KEY_DRAWS_MAX; i++) {
        key = key_picker_next(&source->keys, &source->rng, &source->owner->key_round);
        if (slot_owner_has(source->owner, slot_of_key(key))) break;
    }
    return key;
}

/* Values that all places of one request share. */
struct draws {
    uint64_t shared[SHARED_MAX]; /* UINT64_MAX: not drawn yet. */
    uint64_t slot;               /* Of all its {tag}s: a command may have keys of one slot only. */
};

static struct draws draw(const struct template *template, struct template_source *source) {
    struct draws draws = {0};
    if (template->has_shared) memset(draws.shared, 0xff, sizeof(draws.shared));
    if (template->has_tag) {
        const struct slot_owner *owner = source->owner;
        draws.slot = owner->slots[rng_below(&source->rng, owner->slot_count)];
    }
    return draws;
}

static void apply_patches(const struct template *template, const struct section *section,
                          struct template_source *source, struct draws *draws,
                          struct template_facts *facts, uint8_t *at) {
    for (uint32_t i = 0; i < section->patch_count; i++) {
        const struct patch *patch = &template->patches[section->patch_start + i];
        uint8_t *place = at + patch->offset;
        switch ((enum patch_kind)patch->kind) {
        case PATCH_NUMBER:
            write_digits(next_number(source, 0), place);
            break;
        case PATCH_SHARED: {
            uint64_t *number = &draws->shared[patch->shared_index];
            if (*number == UINT64_MAX) {
                *number = next_number(source, patch->shared_index + 1u);
            }
            write_digits(*number, place);
            break;
        }
        case PATCH_KEY:
            facts->key = template->is_follow_up
                             ? source->followed_key
                             : key_picker_next(&source->keys, &source->rng, &source->rounds->keys);
            write_digits(facts->key, place);
            break;
        case PATCH_KEY_IN_SLOT:
            facts->key = template->is_follow_up ? source->followed_key : next_key_in_slot(source);
            write_tag(source, slot_of_key(facts->key), place - strlen("---}:"));
            write_digits(facts->key, place);
            break;
        case PATCH_TAG:
            write_tag(source, draws->slot, place);
            break;
        }
    }
}

static void append_value(struct template_source *source, struct template_facts *facts,
                         struct buffer *out) {
    uint64_t version = 0;
    if (source->ledger != NULL) {
        version = ledger_begin_write(source->ledger, facts->key);
        facts->written_key = facts->key;
        facts->is_marked_write = true;
    }
    size_t size = value_draw_size(source->values, &source->rng);
    buffer_append_u8(out, '$');
    buffer_append_i64(out, (int64_t)size);
    buffer_append_text(out, "\r\n");
    struct value_rule rule = *source->values;
    if (rule.is_distinct) rule.text = bytes_from(rule.text, rng_below(&source->rng, VALUE_PLACES));
    value_write(&rule, facts->key, version, size, buffer_reserve(out, size));
    out->len += size;
    buffer_append_text(out, "\r\n");
}

static void append_string(struct bytes text, struct buffer *out) {
    buffer_append_u8(out, '$');
    buffer_append_i64(out, (int64_t)text.len);
    buffer_append_text(out, "\r\n");
    buffer_append_bytes(out, text);
    buffer_append_text(out, "\r\n");
}

static void append_ttl(struct template_source *source, struct buffer *out) {
    uint64_t span = (uint64_t)source->ttl_max - source->ttl_min + 1;
    char digits[NUMBER_TEXT_MAX];
    unsigned len = number_format_u64(source->ttl_min + rng_below(&source->rng, span), digits);
    append_string(bytes_of(digits, len), out);
}

void template_append(const struct template *template, struct template_source *source,
                     struct template_facts *facts, struct buffer *out) {
    struct draws draws = draw(template, source);
    *facts = (struct template_facts){0};
    for (uint32_t i = 0; i < template->section_count; i++) {
        const struct section *section = &template->sections[i];
        uint8_t *at = buffer_reserve(out, section->len);
        memcpy(at, template->text.data + section->start, section->len);
        out->len += section->len;
        apply_patches(template, section, source, &draws, facts, at);
        if (section->end == SECTION_VALUE) append_value(source, facts, out);
        if (section->end == SECTION_TTL) append_ttl(source, out);
        if (section->end == SECTION_REPLY) append_string(source->followed_reply, out);
    }
}

void template_renew(const struct template *template, struct template_source *source,
                    struct template_facts *facts, uint8_t *request) {
    struct draws draws = draw(template, source);
    *facts = (struct template_facts){0};
    apply_patches(template, &template->sections[0], source, &draws, facts, request);
}
