// The order and the counts that make a sequence of frames a backup (api/holdfast/backup.proto).
//
// One copy for everybody who reads one: holdfastctl, which verifies, and holdfastd, which imports.
// They cannot share a reader, because base/ knows no messages, api/ holds no code, and client/ and
// server/ do not know each other; so each turns its frames into these calls, and the rules stay
// here. What is written is checked by the same rules.
//
//   header · records (full) or revisions (increment), leases, auth, in any order · end · padding
//
// Threads: one at a time. Errors: DataLoss, with what rule was broken; then the object is of no
// use.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <tuple>
#include <utility>

#include "absl/status/status.h"

namespace holdfast::protocol {

// The formats of api/holdfast/backup.proto's Header. All eight are read.
inline constexpr uint32_t kBackupFormat = 1;
inline constexpr uint32_t kBackupFormatWithAuth = 2;  // It has users and roles.
// The same two, whose keys may have attributes.
inline constexpr uint32_t kBackupFormatWithAttributes = 3;
inline constexpr uint32_t kBackupFormatWithBoth = 4;
// Added to one of those four if the events of one revision may continue in the next frame.
inline constexpr uint32_t kBackupFormatSpanning = 4;
inline constexpr uint32_t kBackupFormatMax = kBackupFormatWithBoth + kBackupFormatSpanning;
constexpr bool BackupSpansFrames(uint32_t format) { return format > kBackupFormatSpanning; }
constexpr bool BackupHasAuth(uint32_t format) { return format != 0 && format % 2 == 0; }
// These two return the formats that are written.
constexpr uint32_t FullBackupFormat(bool has_auth) {
  return has_auth ? kBackupFormatWithBoth : kBackupFormatWithAttributes;
}
constexpr uint32_t IncrementFormat(bool has_auth) {
  return FullBackupFormat(has_auth) + kBackupFormatSpanning;
}
// Metadata of Maintenance.Snapshot, of any value: asks for users and roles alone, as an increment
// whose after_revision is its revision. A cluster that never had any sends a full backup.
inline constexpr char kAuthOnlyKey[] = "holdfast-auth-only";
// Metadata of Maintenance.Snapshot whose value is a revision. It asks for what an increment needs
// besides events and users: all leases, and the times of the revisions after that one.
inline constexpr char kTimesAfterKey[] = "holdfast-times-after";
// Metadata of Maintenance.Status whose value is a store id. It reports a successful backup.
inline constexpr char kBackedUpKey[] = "holdfast-backed-up";
// Behind the padding: etcdctl takes size % 512 == 32 for "there is a SHA-256 at the end".
inline constexpr uint64_t kBackupAlignment = 512;
inline constexpr uint64_t kBackupHashBytes = 32;
// How many bytes of padding the last frame must hold, so that it and the `bytes` before it are a
// multiple of the alignment; kNoPadding: they are one without it.
inline constexpr uint64_t kNoPadding = UINT64_MAX;
uint64_t BackupPadding(uint64_t bytes);

// Parses the frames of a backup into one backup::v1::Frame, and reuses the memory of its records.
class BackupFrameParser {
 public:
  template <class Frame>
  bool Parse(const std::string& bytes, Frame* frame) {
    reused_bytes_ += bytes.size();
    if (frame->has_records() && reused_bytes_ <= kReusedBytesMax) {
      frame->mutable_records()->Clear();
      if (frame->MergeFromString(bytes) && !frame->records().kvs().empty()) return true;
    }
    reused_bytes_ = 0;
    return frame->ParseFromString(bytes);
  }

 private:
  // Each reused string keeps its largest size, so all are freed after this many bytes.
  static constexpr size_t kReusedBytesMax = size_t{8} << 20;
  size_t reused_bytes_ = 0;
};

class BackupRules {
 public:
  struct Header {
    uint32_t format = 0;
    int64_t revision = 0;
    int64_t after_revision = 0;  // 0: a full backup
  };
  struct Record {
    std::string_view key;
    int64_t create_revision = 0;
    int64_t mod_revision = 0;
    int64_t version = 0;
    int64_t lease = 0;
  };
  struct Counts {
    uint64_t records = 0;
    uint64_t leases = 0;
    uint64_t events = 0;
    uint64_t auth_items = 0;
    friend bool operator==(const Counts&, const Counts&) = default;
  };

  absl::Status OnHeader(const Header& header);
  // A live record; keys ascend.
  absl::Status OnRecord(const Record& record);
  absl::Status OnLease(int64_t id, int64_t granted_ttl_s);
  // Begins the events of `revision`; revisions ascend, each has at least one event.
  absl::Status OnRevision(int64_t revision, int events);
  // Of the revision begun last. A deletion has key and mod revision only.
  absl::Status OnEvent(const Record& record, bool deletion);
  // `auth`: a backup::v1::Auth.
  template <class Auth>
  absl::Status OnAuth(const Auth& auth) {
    for (const auto& item : auth.items()) {
      AuthPlace place;
      if (item.has_state()) place = {AuthPart::kState, "", "", ""};
      if (item.has_role()) place = {AuthPart::kRoles, item.role().name(), "", ""};
      if (item.has_user()) place = {AuthPart::kUsers, item.user().name(), "", ""};
      if (item.has_permission()) {
        place = {AuthPart::kRoles, std::get<1>(last_auth_), item.permission().key(),
                 item.permission().range_end()};
      }
      if (absl::Status status = OnAuthItem(std::move(place)); !status.ok()) return status;
    }
    return absl::OkStatus();
  }
  absl::Status OnEnd(const Counts& told);
  absl::Status OnPadding();
  // The sequence ended between two frames. Not OK: before the end of the backup.
  absl::Status OnFinish() const;

  bool complete() const { return state_ == State::kEnded; }
  const Counts& counts() const { return counts_; }

 private:
  enum class State { kEmpty, kOpen, kEnded };
  absl::Status CheckOpen(std::string_view what) const;
  enum class AuthPart { kNone, kState, kRoles, kUsers };
  using AuthPlace = std::tuple<AuthPart, std::string, std::string, std::string>;  // name, key, end
  absl::Status OnAuthItem(AuthPlace place);

  State state_ = State::kEmpty;
  Header header_;
  Counts counts_;
  bool any_key_ = false;
  std::string last_key_;
  int64_t last_revision_ = 0;
  AuthPlace last_auth_;
};

}  // namespace holdfast::protocol
