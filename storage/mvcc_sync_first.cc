#include "storage/mvcc_sync_first.h"

#include <string>

#include <rocksdb/file_system.h>

namespace holdfast::storage::mvcc {
namespace {

class SyncFirst : public rocksdb::FileSystemWrapper {
 public:
  explicit SyncFirst(HistoryFiles* segments)
      : FileSystemWrapper(rocksdb::FileSystem::Default()), segments_(segments) {}

  const char* Name() const override { return "holdfast.SyncFirst"; }

  rocksdb::IOStatus NewWritableFile(const std::string& path, const rocksdb::FileOptions& options,
                                    std::unique_ptr<rocksdb::FSWritableFile>* file,
                                    rocksdb::IODebugContext* debug) override {
    const absl::Status synced = path.ends_with(".sst") ? segments_->Sync() : absl::OkStatus();
    if (synced.ok()) return target()->NewWritableFile(path, options, file, debug);
    const std::string why(synced.message());
    if (absl::IsResourceExhausted(synced)) return rocksdb::IOStatus::NoSpace(why);
    return rocksdb::IOStatus::IOError(why);
  }

 private:
  HistoryFiles* const segments_;
};

}  // namespace

std::unique_ptr<rocksdb::Env> NewEnvThatSyncsFirst(HistoryFiles* segments) {
  return rocksdb::NewCompositeEnv(std::make_shared<SyncFirst>(segments));
}

}  // namespace holdfast::storage::mvcc
