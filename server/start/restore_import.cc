#include "server/start/restore_import.h"

#include <fmt/format.h>
#include <openssl/evp.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <map>
#include <memory>
#include <system_error>
#include <utility>

#include <nlohmann/json.hpp>

#include "absl/strings/escaping.h"
#include "base/file.h"
#include "base/frames.h"
#include "base/log.h"
#include "base/password.h"
#include "base/strings.h"
#include "base/user_text.h"
#include "protocol/store_order.h"
#include "server/apply/apply_command.h"
#include "server/apply/cluster_version.h"
#include "server/apply/db_directory.h"
#include "server/apply/lease_record.h"
#include "server/apply/staging_records.h"
#include "server/members/first_revision.h"
#include "server/rights/auth_backup.h"
#include "server/rights/auth_records.h"
#include "server/start/backup_reader.h"
#include "server/start/shrinking_backup.h"
#include "storage/log/segmented_log.h"
#include "storage/mvcc/mvcc_import.h"

namespace holdfast::server {
namespace {

namespace fs = std::filesystem;
using backup::v1::Frame;
using storage::MvccImport;

constexpr std::string_view kRestoreDir = "restore";
constexpr std::string_view kPlanFile = "plan.json";
constexpr int kPlanFormat = 2;
constexpr uint64_t kImportProgressBytes = uint64_t{256} << 20;
// The snapshot that the restored state is.
constexpr Index kFirstIndex{1};
constexpr Term kFirstTerm{1};

std::string RestoreDir(const std::string& data_dir) {
  return fmt::format("{}/{}", data_dir, kRestoreDir);
}

std::string PlanPath(const std::string& data_dir) {
  return fmt::format("{}/{}", RestoreDir(data_dir), kPlanFile);
}

absl::Status FileError(std::string_view what, const std::string& path, int error) {
  return absl::InternalError(fmt::format("cannot {} {}: {}", what, path, std::strerror(error)));
}

class Sha256 {
 public:
  Sha256() { EVP_DigestInit_ex(context_.get(), EVP_sha256(), nullptr); }
  void Add(std::string_view bytes) { EVP_DigestUpdate(context_.get(), bytes.data(), bytes.size()); }
  std::string Finish() {
    std::string digest(32, '\0');
    EVP_DigestFinal_ex(context_.get(), reinterpret_cast<unsigned char*>(digest.data()), nullptr);
    return digest;
  }

 private:
  std::unique_ptr<EVP_MD_CTX, void (*)(EVP_MD_CTX*)> context_{EVP_MD_CTX_new(), &EVP_MD_CTX_free};
};

// The plan's numbers are signed, and its text is a file that anybody may have edited.
absl::StatusOr<RestorePlan> Parse(const nlohmann::json& json) {
  RestorePlan plan;
  plan.name = json.at("name").get<std::string>();
  plan.initial_cluster = json.at("initial_cluster").get<std::string>();
  plan.initial_cluster_token = json.at("initial_cluster_token").get<std::string>();
  plan.initial_advertise_peer_urls = json.at("initial_advertise_peer_urls").get<std::string>();
  plan.revision = json.at("revision").get<int64_t>();
  plan.bump_revision = json.at("bump_revision").get<int64_t>();
  plan.revision_from_clock = json.value("revision_from_clock", false);
  plan.without_users = json.value("without_users", false);
  plan.root_password_hash = json.value("root_password_hash", "");
  if (base::ImportPasswordHash(plan.root_password_hash).value_or("") != plan.root_password_hash) {
    return absl::DataLossError("its root_password_hash is not a bcrypt hash");
  }
  if (const auto replaces = json.find(json.contains("replaces") ? "replaces" : "restored_from");
      replaces != json.end()) {
    const auto source = protocol::StoreId::Parse(replaces->at("store").get<std::string>());
    if (!source.has_value()) return absl::DataLossError("the store of its backup is invalid");
    plan.source = *source;
    plan.source_urls = replaces->at("peer_urls").get<std::vector<std::string>>();
    plan.given_up = replaces->at("given_up").get<std::vector<std::string>>();
    plan.replaces = replaces->at("required").get<bool>();
  }
  for (const nlohmann::json& item : json.at("files")) {
    RestorePlan::File file;
    file.name = item.at("name").get<std::string>();
    file.bytes = item.at("bytes").get<uint64_t>();
    file.sha256 = item.at("sha256").get<std::string>();
    if (file.name.empty() || file.name.find('/') != std::string::npos || file.sha256.size() != 64) {
      return absl::DataLossError("its file names are invalid");
    }
    plan.files.push_back(std::move(file));
  }
  if (const auto from = json.find("merged_from"); from != json.end()) {
    from->at("sha256").get_to(plan.merged_from.sha256);
    from->at("attributes").get_to(plan.merged_from.had_attributes);
    for (const nlohmann::json& rule : from->at("rules")) {
      plan.merged_from.rule_records.emplace_back(
          absl::HexStringToBytes(rule.at(0).get<std::string>()),
          absl::HexStringToBytes(rule.at(1).get<std::string>()));
    }
  }
  if (plan.files.empty() || plan.revision < 1 || plan.bump_revision < 0 ||
      plan.bump_revision > kBumpRevisionMax || plan.revision > INT64_MAX - kBumpRevisionMax) {
    return absl::DataLossError("its files or revisions are invalid");
  }
  return plan;
}

// Everything in `dir`, but not itself.
absl::Status Wipe(const std::string& dir) {
  std::error_code error;
  for (fs::directory_iterator it(dir, error), end; !error && it != end; it.increment(error)) {
    fs::remove_all(it->path(), error);
    if (error) break;
  }
  if (error) return FileError("empty", dir, error.value());
  return DataDir::SyncDirectory(dir);
}

// Drops any storage::Damage from `status`, because no other member could repair this one yet.
absl::Status ImportError(const std::string& path, const std::string& restore_dir,
                         const absl::Status& status) {
  return absl::Status(
      status.code(),
      fmt::format("{}: {}. This member has not served anything yet: {}", path,
                  base::Message(status),
                  absl::IsResourceExhausted(status)
                      ? fmt::format("make room, or move {} to another disk and leave a symbolic "
                                    "link in its place. Then start it again",
                                    restore_dir)
                      : "remove the data directory and run `holdfastctl snapshot restore` again "
                        "from an intact backup"));
}

absl::Status CheckSha256(const RestorePlan::File& file, Sha256* hash) {
  if (absl::BytesToHexString(base::ToAbsl(hash->Finish())) == file.sha256) return absl::OkStatus();
  return absl::DataLossError("the file has changed since the restore: its SHA-256 differs");
}

absl::Status CheckWholeFile(const std::string& dir, const RestorePlan::File& file) {
  constexpr size_t kChunkBytes = size_t{1} << 20;
  auto in = ShrinkingBackup::Open({.dir = dir, .name = file.name, .bytes = file.bytes});
  if (!in.ok()) return in.status();
  Sha256 hash;
  std::string chunk(kChunkBytes, '\0');
  while (true) {
    const absl::StatusOr<size_t> got = in->Read(chunk.data(), chunk.size());
    if (!got.ok()) return got.status();
    if (*got == 0) return CheckSha256(file, &hash);
    hash.Add({chunk.data(), *got});
  }
}

// One backup after the other, into the store.
class Importer {
 public:
  Importer(const RestorePlan& plan, std::string dir, const ImportedFrames& freed,
           const storage::MvccStore::Options& options, const RestoreStep& step)
      : plan_(plan), dir_(std::move(dir)), freed_(freed), options_(options), step_(step) {}

  absl::Status Run(uint64_t cluster_id);
  absl::Status Finish(const storage::AppliedState& state) { return store_->Finish(state); }

 private:
  absl::Status OpenStore();
  absl::Status ImportFile(size_t number);
  absl::Status Shrink(const RestorePlan::File& file, ShrinkingBackup* in);
  absl::Status TakeHeader(const backup::v1::Header& header, size_t number);
  absl::Status TakeFrame(const Frame& frame);
  absl::Status TakeEvents(const backup::v1::Revisions& revisions);
  absl::Status WriteLeases();
  absl::Status WriteAuth();
  void NoteContents(const storage::KeyValueView& kv) {
    if (kv.key.starts_with(kLimitKeys)) {
      v1::PrefixLimits limits;
      contents_.has_limits = true;
      contents_.has_byte_rates |=
          ParseStagingRecord(kv.value, &limits) && limits.has_max_bytes_per_second();
    }
    contents_.has_schemas |= DecodeSchema(kv.key, kv.value).has_value();
    contents_.has_rules |= contents_.has_limits || DecodeRule(kv.key, kv.value).has_value();
  }
  absl::Status Put(const mvccpb::KeyValue& kv) {
    const storage::KeyValueView record = {
        kv.key(),     kv.value(), kv.create_revision(),  kv.mod_revision(),
        kv.version(), kv.lease(), kv.holdfast_expires(), kv.holdfast_metadata()};
    NoteContents(record);
    return store_->Put(record);
  }

  const RestorePlan& plan_;
  const std::string dir_;
  const ImportedFrames freed_;  // By an earlier start.
  const storage::MvccStore::Options& options_;
  const RestoreStep& step_;
  std::unique_ptr<MvccImport> store_;
  backup::v1::Header header_;          // of the file before
  std::map<int64_t, int64_t> leases_;  // id -> TTL in seconds
  AuthImport auth_;
  RestoredContents contents_;
};

absl::Status Importer::Run(uint64_t cluster_id) {
  if (absl::Status status = OpenStore(); !status.ok())
    return ImportError(options_.dir, dir_, status);
  for (const auto& [key, value] : plan_.merged_from.rule_records) {
    storage::KeyValueView rule = {};
    rule.key = key;
    rule.value = value;
    NoteContents(rule);
  }
  if (plan_.merged_from.had_attributes) store_->UseAttributes();
  std::string id;
  base::AppendBigEndian64(id, cluster_id);
  if (absl::Status status = store_->PutMeta(kMetaClusterId, id); !status.ok()) return status;
  for (size_t i = 0; i < plan_.files.size(); ++i) {
    if (absl::Status status = ImportFile(i); !status.ok())
      return ImportError(fmt::format("{}/{}", dir_, plan_.files[i].name), dir_, status);
    if (step_) step_("file");
  }
  if (header_.revision() < plan_.revision) {
    return absl::DataLossError(fmt::format("the backups end at revision {}, before {}",
                                           header_.revision(), plan_.revision));
  }
  if (absl::Status status = WriteAuth(); !status.ok()) return status;
  return WriteLeases();
}

absl::Status Importer::OpenStore() {
  uint64_t found = 0;
  auto store = freed_.records == 0
                   ? MvccImport::Open(options_)
                   : MvccImport::Resume(options_, [&](const storage::KeyValueView& kv) {
                       NoteContents(kv);
                       ++found;
                     });
  if (!store.ok()) return store.status();
  // An earlier release empties the store before it finds that the backup is no longer whole.
  if (found < freed_.records) return absl::DataLossError("the keys that were imported are gone");
  if (found > 0) LOG_INFO("continuing an import that has restored {} keys", found);
  store_ = *std::move(store);
  return absl::OkStatus();
}

absl::Status Importer::ImportFile(size_t number) {
  const RestorePlan::File& file = plan_.files[number];
  // Increments would overwrite the keys from which a resumed import learns what it has seen.
  auto in = ShrinkingBackup::Open({.dir = dir_,
                                   .name = file.name,
                                   .bytes = file.bytes,
                                   .freed = freed_,
                                   .may_shrink = plan_.files.size() == 1,
                                   .disk_bytes = options_.disk_bytes});
  if (!in.ok()) return in.status();
  Sha256 hash;
  const auto read = [&](char* out, size_t n) {
    absl::StatusOr<size_t> got = in->Read(out, n);
    if (got.ok()) hash.Add({out, *got});
    if (in->position() % kImportProgressBytes < got.value_or(0))
      LOG_INFO("restoring {}: {} of {} MiB", file.name, in->position() >> 20, file.bytes >> 20);
    return got;
  };
  BackupReader reader(read, freed_.records);
  Frame frame;
  while (true) {
    const uint64_t begin = in->position();
    const absl::StatusOr<bool> more = reader.Next(&frame);
    if (!more.ok()) return more.status();
    if (!*more) return in->is_whole() ? CheckSha256(file, &hash) : absl::OkStatus();
    absl::Status status =
        frame.has_header() ? TakeHeader(frame.header(), number) : TakeFrame(frame);
    in->NoteImported(begin, static_cast<uint64_t>(frame.records().kvs_size()));
    if (status.ok() && in->ShouldShrink()) status = Shrink(file, &*in);
    if (!status.ok()) return status;
    if (step_) step_("frame");
  }
}

absl::Status Importer::Shrink(const RestorePlan::File& file, ShrinkingBackup* in) {
  // This is the last chance to compare the whole file with the plan.
  absl::Status status = in->is_whole() ? CheckWholeFile(dir_, file) : absl::OkStatus();
  if (status.ok()) status = store_->Sync();
  if (status.ok()) status = DataDir::SyncDirectory(options_.dir);
  if (status.ok()) status = DataDir::SyncDirectory(base::DirectoryOf(options_.dir));
  if (step_) step_("synced");
  return status.ok() ? in->Shrink() : status;
}

absl::Status Importer::TakeHeader(const backup::v1::Header& header, size_t number) {
  const bool fits = number == 0 ? header.after_revision() == 0
                                : header.after_revision() == header_.revision() &&
                                      header.cluster_id() == header_.cluster_id() &&
                                      header.incarnation() == header_.incarnation();
  if (!fits) {
    return absl::DataLossError(fmt::format(
        "it begins after revision {} of cluster {:x}, incarnation {:x}, and does not continue the "
        "previous backup, which ends at revision {} of cluster {:x}, incarnation {:x}",
        header.after_revision(), header.cluster_id(), header.incarnation(), header_.revision(),
        header_.cluster_id(), header_.incarnation()));
  }
  if (number == 0 && header.revision() > plan_.revision) {
    return absl::DataLossError(
        fmt::format("it has revision {}, which is later than the requested revision {}",
                    header.revision(), plan_.revision));
  }
  // Those of the files before count only if this one lists leases of a later moment than asked for:
  // then some that were alive may be gone from its list.
  if (number == 0 || header.revision() <= plan_.revision) leases_.clear();
  header_ = header;
  return absl::OkStatus();
}

absl::Status Importer::TakeFrame(const Frame& frame) {
  for (const mvccpb::KeyValue& kv : frame.records().kvs()) {
    if (absl::Status status = Put(kv); !status.ok()) return status;
  }
  for (const backup::v1::Leases::Lease& lease : frame.leases().leases()) {
    leases_[lease.id()] = lease.granted_ttl_s();
  }
  for (const backup::v1::Auth::Item& item : frame.auth().items()) {
    if (absl::Status status = auth_.Add(item); !status.ok()) return status;
  }
  return TakeEvents(frame.revisions());
}

absl::Status Importer::TakeEvents(const backup::v1::Revisions& revisions) {
  for (const backup::v1::Revisions::Revision& revision : revisions.revisions()) {
    if (revision.revision() > plan_.revision) break;
    for (const mvccpb::Event& event : revision.events()) {
      const absl::Status status = event.type() == mvccpb::Event::DELETE
                                      ? store_->Delete(event.kv().key())
                                      : Put(event.kv());
      if (!status.ok()) return status;
    }
  }
  return absl::OkStatus();
}

absl::Status Importer::WriteLeases() {
  const absl::Status visited = store_->VisitLeases(
      [this](int64_t lease) { leases_.try_emplace(lease, kUnknownLeaseTtlSeconds); });
  if (!visited.ok()) return visited;
  for (const auto& [id, ttl_s] : leases_) {
    if (absl::Status status =
            store_->PutMeta(LeaseMetaKey(id), EncodeLeaseRecord({.ttl_s = ttl_s}));
        !status.ok()) {
      return status;
    }
  }
  return absl::OkStatus();
}

absl::Status Importer::WriteAuth() {
  if (plan_.without_users) auth_.DropUsers();
  absl::StatusOr<AuthTables> tables = std::move(auth_).Finish(plan_.root_password_hash);
  if (!tables.ok()) return tables.status();
  contents_.has_users = !tables->never_modified();
  contents_.has_revoked_certificates = !tables->revoked->empty();
  if (contents_.ClusterVersion() == 0) return absl::OkStatus();
  tables->state.set_level(contents_.ClusterVersion());
  LOG_INFO("restoring {} user(s) and {} role(s); auth is {}", tables->users().size(),
           tables->roles().size(), tables->enabled() ? "on" : "off");
  return WriteAuthTables(*tables, [this](const std::string& key, const std::string& value) {
    return store_->PutMeta(key, value);
  });
}

absl::Status ImportData(const RestorePlan& plan, const std::string& data_dir,
                        const ImportedFrames& freed, const Identity& identity,
                        const storage::MvccStore::Options& options, const RestoreStep& step) {
  Importer importer(plan, RestoreDir(data_dir), freed, options, step);
  if (absl::Status status = importer.Run(identity.cluster_id); !status.ok()) return status;
  const int64_t revision = plan.revision + plan.bump_revision;
  return importer.Finish({.index = kFirstIndex,
                          .term = kFirstTerm,
                          .revision = revision,
                          .compact_revision = revision});
}

absl::Status WriteLog(const std::string& log_dir, const Identity& identity) {
  const auto log = storage::SegmentedLog::Open({.dir = log_dir});
  if (!log.ok()) return log.status();
  storage::LogBatch batch;
  batch.reset = {
      .index = kFirstIndex, .term = kFirstTerm, .membership = identity.bootstrap.Encode()};
  batch.hard_state = {.term = kFirstTerm, .vote = NodeId(), .commit = kFirstIndex};
  return (*log)->Append({std::move(batch)});
}

}  // namespace

absl::StatusOr<std::optional<RestorePlan>> ReadRestorePlan(const std::string& data_dir) {
  const std::string path = PlanPath(data_dir);
  std::error_code ignored;
  if (!fs::exists(path, ignored)) {
    if (!fs::exists(RestoreDir(data_dir), ignored)) return std::nullopt;
    const auto owner = DataDir::ReadOwner(data_dir);
    // One that cannot be read is its reader's to tell.
    if (!owner.ok() || owner->has_value()) return std::nullopt;
    return absl::FailedPreconditionError(
        fmt::format("{} is incomplete, so `holdfastctl snapshot restore` did not finish: remove {} "
                    "and run it again",
                    RestoreDir(data_dir), data_dir));
  }
  std::ifstream in(path);
  const std::string text{std::istreambuf_iterator<char>(in), std::istreambuf_iterator<char>()};
  std::string why = "it is not valid JSON";
  try {
    const nlohmann::json json = nlohmann::json::parse(text);
    const int format = json.at("format").get<int>();
    if (format < 1 || format > kPlanFormat) {
      return absl::FailedPreconditionError(
          fmt::format("{} has format {}, and this holdfastd reads formats up to {}: restore with "
                      "the holdfastctl of the same release",
                      path, format, kPlanFormat));
    }
    absl::StatusOr<RestorePlan> plan = Parse(json);
    if (plan.ok()) return *std::move(plan);
    why = base::Message(plan.status());
  } catch (const nlohmann::json::exception& error) {
    why = error.what();
  }
  return absl::DataLossError(
      fmt::format("{} cannot be read ({}): remove the data directory and run `holdfastctl snapshot "
                  "restore` again",
                  path, base::Printable(why, 200)));
}

void RemoveRestoreLeftovers(const std::string& data_dir) {
  std::error_code error;
  fs::remove_all(RestoreDir(data_dir), error);
  if (error) LOG_WARN("cannot remove {}: {}", RestoreDir(data_dir), error.message());
}

absl::StatusOr<Config> ConfigFor(const RestorePlan& plan, Config config) {
  if (plan.name != config.name) {
    return absl::FailedPreconditionError(fmt::format(
        "{} was restored for the member '{}', and --name is '{}': every member needs a --data-dir "
        "of its own, restored with its own --name",
        config.data_dir, base::EscapeForMessage(plan.name), config.name));
  }
  auto cluster = ParseInitialCluster(plan.initial_cluster);
  if (!cluster.ok()) return cluster.status();
  config.initial_cluster = *std::move(cluster);
  config.initial_cluster_token = plan.initial_cluster_token;
  config.initial_cluster_state = ClusterState::kNew;
  for (const ClusterMember& member : config.initial_cluster) {
    if (member.name == config.name) config.initial_advertise_peer_urls = member.peer_urls;
  }
  if (absl::Status status = config.Validate(); !status.ok()) return status;
  return config;
}

absl::StatusOr<Identity> RestoredIdentity(const Config& config, const RestorePlan& plan) {
  absl::StatusOr<Identity> identity = IdentityOf(config);
  if (!identity.ok()) return identity.status();
  Sha256 hash;
  hash.Add(fmt::format("holdfast restore\n{:016x}\n{}\n{}\n", identity->cluster_id, plan.revision,
                       plan.bump_revision));
  for (const std::string& sha256 : plan.merged_from.sha256) hash.Add(sha256 + "\n");
  if (plan.merged_from.sha256.empty()) {
    for (const RestorePlan::File& file : plan.files) hash.Add(file.sha256 + "\n");
  }
  hash.Add((plan.without_users ? "without users\n" : "") + plan.root_password_hash);
  identity->cluster_id = base::ReadBigEndian64(hash.Finish());
  return identity;
}

bool IsLogOfRestore(const storage::RecoveredLog& log) {
  return log.mark.index == kFirstIndex && log.mark.term == kFirstTerm;
}

absl::Status ImportRestore(const RestorePlan& plan, const std::string& data_dir, const DataDir& dir,
                           const Identity& identity, storage::MvccStore::Options store,
                           const RestoreStep& step) {
  const auto at = [&step](const char* name) {
    if (step) step(name);
  };
  LOG_INFO("restoring revision {} from {} file(s) in {}", plan.revision, plan.files.size(),
           RestoreDir(data_dir));
  const absl::StatusOr<ImportedFrames> freed = ReadImportedFrames(RestoreDir(data_dir));
  if (!freed.ok()) return ImportError(data_dir, RestoreDir(data_dir), freed.status());
  for (const std::string& part : {dir.db_dir(), dir.log_dir()}) {
    if (part == dir.db_dir() && freed->records > 0) continue;
    if (absl::Status status = Wipe(part); !status.ok()) return status;
    at("wiped");
  }
  const absl::StatusOr<DbDirectory> directory = DbDirectory::Open(dir.db_dir());
  if (!directory.ok()) return ImportError(dir.db_dir(), RestoreDir(data_dir), directory.status());
  store.dir = directory->current();
  at("opened");
  if (absl::Status status = ImportData(plan, data_dir, *freed, identity, store, step);
      !status.ok()) {
    return status;
  }
  at("data");
  // The new directories and `current` themselves.
  if (absl::Status status = DataDir::SyncDirectory(store.dir); !status.ok()) return status;
  if (absl::Status status = DataDir::SyncDirectory(dir.db_dir()); !status.ok()) return status;
  if (absl::Status status = WriteLog(dir.log_dir(), identity); !status.ok()) return status;
  at("log");
  // After a small bump, the source may have used the announced revision for other data.
  if (plan.revision_from_clock && plan.bump_revision >= protocol::kRevisionsPerSecond) {
    absl::Status status = AnnounceFirstRevision(data_dir, plan.revision + plan.bump_revision);
    if (!status.ok()) return status;
  }
  const std::string path = PlanPath(data_dir);
  if (unlink(path.c_str()) != 0) return FileError("remove", path, errno);
  if (absl::Status status = DataDir::SyncDirectory(RestoreDir(data_dir)); !status.ok()) {
    return status;
  }
  at("done");
  RemoveRestoreLeftovers(data_dir);
  LOG_INFO("restored: the store begins at revision {}, and all earlier revisions are compacted",
           plan.revision + plan.bump_revision);
  return absl::OkStatus();
}

}  // namespace holdfast::server
