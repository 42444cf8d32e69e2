#include "storage/mvcc/mvcc_env.h"

#include <filesystem>
#include <fstream>
#include <string>
#include <utility>

#include <rocksdb/file_system.h>

#include "storage/mvcc/mvcc_table_file.h"

namespace holdfast::storage::mvcc {
namespace {

bool IsTable(const std::string& path) { return path.ends_with(".sst"); }

// Also returns true for a manifest if CURRENT cannot be read.
bool IsLiveManifest(const std::filesystem::path& path) {
  const std::string name = path.filename().string();
  if (!name.starts_with("MANIFEST-")) return false;
  std::string live;
  return !(std::ifstream(path.parent_path() / "CURRENT") >> live) || live == name;
}

// RocksDB 7.8 fails an assertion if it logs again after a write to its info log has failed, as on a
// full disk. Nothing depends on that log, so it may lose lines instead.
class InfoLogFile : public rocksdb::FSWritableFileOwnerWrapper {
 public:
  using FSWritableFileOwnerWrapper::FSWritableFileOwnerWrapper;

  rocksdb::IOStatus Append(const rocksdb::Slice& data, const rocksdb::IOOptions& options,
                           rocksdb::IODebugContext* debug) override {
    target()->Append(data, options, debug).PermitUncheckedError();
    return rocksdb::IOStatus::OK();
  }
  rocksdb::IOStatus Append(const rocksdb::Slice& data, const rocksdb::IOOptions& options,
                           const rocksdb::DataVerificationInfo&,
                           rocksdb::IODebugContext* debug) override {
    return Append(data, options, debug);
  }
};

class StoreFileSystem : public rocksdb::FileSystemWrapper {
 public:
  explicit StoreFileSystem(HistoryFiles* segments)
      : FileSystemWrapper(rocksdb::FileSystem::Default()), segments_(segments) {}

  const char* Name() const override { return "holdfast.StoreFileSystem"; }

  rocksdb::IOStatus NewWritableFile(const std::string& path, const rocksdb::FileOptions& options,
                                    std::unique_ptr<rocksdb::FSWritableFile>* file,
                                    rocksdb::IODebugContext* debug) override {
    if (path.ends_with("/LOG")) {
      const rocksdb::IOStatus opened = target()->NewWritableFile(path, options, file, debug);
      if (opened.ok()) *file = std::make_unique<InfoLogFile>(std::move(*file));
      return opened;
    }
    const absl::Status synced = IsTable(path) ? segments_->Sync() : absl::OkStatus();
    if (synced.ok()) return target()->NewWritableFile(path, options, file, debug);
    const std::string why(synced.message());
    if (absl::IsResourceExhausted(synced)) return rocksdb::IOStatus::NoSpace(why);
    return rocksdb::IOStatus::IOError(why);
  }

  // The wrapper's own version would open the file without NewWritableFile above.
  rocksdb::IOStatus NewLogger(const std::string& path, const rocksdb::IOOptions& options,
                              std::shared_ptr<rocksdb::Logger>* logger,
                              rocksdb::IODebugContext* debug) override {
    return FileSystem::NewLogger(path, options, logger,
                                 debug);  // NOLINT(bugprone-parent-virtual-call)
  }

  rocksdb::IOStatus NewRandomAccessFile(const std::string& path,
                                        const rocksdb::FileOptions& options,
                                        std::unique_ptr<rocksdb::FSRandomAccessFile>* file,
                                        rocksdb::IODebugContext* debug) override {
    *file = IsTable(path) ? OpenTableFile(path) : nullptr;
    if (*file != nullptr) return rocksdb::IOStatus::OK();
    // Let RocksDB retry, so that it reports the error in the form that its callers expect.
    return target()->NewRandomAccessFile(path, options, file, debug);
  }

  // After a failed write of a new manifest, RocksDB 7.8 can mistake the live one for obsolete.
  rocksdb::IOStatus DeleteFile(const std::string& path, const rocksdb::IOOptions& options,
                               rocksdb::IODebugContext* debug) override {
    if (IsLiveManifest(path))
      return rocksdb::IOStatus::IOError(path, "the store still needs this file");
    return target()->DeleteFile(path, options, debug);
  }

 private:
  HistoryFiles* const segments_;
};

}  // namespace

std::unique_ptr<rocksdb::Env> NewStoreEnv(HistoryFiles* segments) {
  return rocksdb::NewCompositeEnv(std::make_shared<StoreFileSystem>(segments));
}

}  // namespace holdfast::storage::mvcc
