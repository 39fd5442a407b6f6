/* Any text is a manifest or a nodes.json of a backup, or is refused. A valid one can be audited.
 *
 * Run: backup_fuzz CORPUS_FOLDER
 */
#include "tools/cluster/plan/backup_audit.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct backup_manifest manifest;
    struct buffer text = {0};
    if (backup_manifest_read(bytes_of(data, size), &manifest, &text) == STATUS_OK ||
        backup_nodes_read(bytes_of(data, size), &manifest, &text) == STATUS_OK) {
        for (size_t i = 0; i < manifest.count; i++) {
            struct backup_file *file = &manifest.files[i];
            const struct backup_file *source;
            file->content.is_read = true;
            if (backup_file_is_foreign(&manifest, file, &source))
                backup_file_describe_foreign(file, source, &text);
        }
        backup_manifest_write(&manifest, &text);
    }
    backup_manifest_deinit(&manifest);
    buffer_deinit(&text);
    return 0;
}
