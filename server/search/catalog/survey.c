#include "server/search/catalog/survey.h"

#include "server/base/minmax.h"

enum { FLUSH_MARK = 0x3ff };

uint64_t tombstone_version(const struct definition *old, uint64_t now_us, bool is_of_flush) {
    uint64_t version = max_u64(old->version + 1, now_us);
    if (is_of_flush) return version | FLUSH_MARK;
    return (version & FLUSH_MARK) == FLUSH_MARK ? version + 1 : version;
}

bool tombstone_is_of_flush(const struct definition *definition) {
    return definition != NULL && !definition_is_live(definition) &&
           (definition->version & FLUSH_MARK) == FLUSH_MARK;
}

size_t tombstones_undo_flushes(struct definitions *table, const struct definitions *restored,
                               uint64_t before_us) {
    struct definitions revived = {0};
    DEFINITIONS_EACH_INDEX (item, restored) {
        const struct definition *found = definitions_find(table, item->db, item->schema->name);
        if (tombstone_is_of_flush(found) && found->version < before_us)
            definitions_put(&revived, (struct definition){.db = item->db,
                                                          .version = found->version + 1,
                                                          .schema = item->schema});
    }
    size_t count = revived.count;
    definitions_merge(table, &revived);
    definitions_deinit(&revived);
    return count;
}

bool catalog_lock_try(struct catalog_lock *lock, uint64_t token, uint64_t now_ms) {
    if (lock->token != token && now_ms < lock->until_ms) return false;
    *lock = (struct catalog_lock){token, now_ms + CATALOG_LOCK_MS};
    return true;
}

bool catalog_lock_release(struct catalog_lock *lock, uint64_t token) {
    if (lock->token != token) return false;
    *lock = (struct catalog_lock){0};
    return true;
}

static void keep_common(struct definitions *common, const struct definitions *table) {
    struct definitions different = definitions_difference(common, table);
    DEFINITIONS_EACH (item, &different)
        definitions_remove(common, item->db, item->schema->name);
    definitions_deinit(&different);
}

void survey_add(struct survey *survey, const struct definitions *table, bool is_voter,
                bool has_granted_lock) {
    if (survey->answer_count++ == 0) {
        survey->newest = definitions_copy(table);
        survey->common = definitions_copy(table);
    } else {
        definitions_merge(&survey->newest, table);
        keep_common(&survey->common, table);
    }
    if (!is_voter) return;
    if (survey->vote_count++ == 0) survey->has_first_lock = has_granted_lock;
    survey->lock_count += has_granted_lock;
}

void survey_deinit(struct survey *survey) {
    definitions_deinit(&survey->newest);
    definitions_deinit(&survey->common);
    *survey = (struct survey){0};
}

bool survey_is_majority(const struct survey *survey, size_t count) {
    return count > survey->voter_count / 2;
}

enum survey_verdict survey_judge(const struct survey *survey) {
    if (!survey_is_majority(survey, survey->vote_count)) return SURVEY_INCOMPLETE;
    if (survey_is_majority(survey, survey->lock_count)) return SURVEY_LOCKED;
    return survey->has_first_lock ? SURVEY_INSIST : SURVEY_YIELD;
}

struct definitions survey_news(const struct survey *survey) {
    return definitions_difference(&survey->newest, &survey->common);
}
