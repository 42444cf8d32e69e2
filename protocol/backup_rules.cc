#include "protocol/backup_rules.h"

#include <fmt/format.h>

#include "base/frames.h"
#include "base/strings.h"

namespace holdfast::protocol {
namespace {

template <class... Args>
absl::Status Broken(fmt::format_string<Args...> format, Args&&... args) {
  return absl::DataLossError(
      base::ToAbsl("corrupt backup: " + fmt::format(format, std::forward<Args>(args)...)));
}

absl::Status CheckRecord(const BackupRules::Record& record) {
  if (record.key.empty()) return Broken("a key is empty");
  if (record.create_revision < 1 || record.create_revision > record.mod_revision ||
      record.version < 1) {
    return Broken("key {} has impossible revisions: created {}, changed {}, version {}",
                  base::Printable(record.key), record.create_revision, record.mod_revision,
                  record.version);
  }
  return absl::OkStatus();
}

}  // namespace

uint64_t BackupPadding(uint64_t bytes) {
  if (bytes % kBackupAlignment == 0) return kNoPadding;
  // Head, tag, and the size as a varint of 1 or 2 bytes.
  for (uint64_t total = kBackupAlignment - bytes % kBackupAlignment;; total += kBackupAlignment) {
    for (const uint64_t size_bytes : {1, 2}) {
      const uint64_t around = base::kFrameHeadBytes + 1 + size_bytes;
      if (total < around) continue;
      const uint64_t padding = total - around;
      if ((padding < 128) == (size_bytes == 1)) return padding;
    }
  }
}

absl::Status BackupRules::CheckOpen(std::string_view what) const {
  if (state_ == State::kOpen) return absl::OkStatus();
  return Broken("{} appears {} the {}", what, state_ == State::kEmpty ? "before" : "after",
                state_ == State::kEmpty ? "header" : "end");
}

absl::Status BackupRules::OnHeader(const Header& header) {
  if (state_ != State::kEmpty) return Broken("a second header");
  if (header.format < kBackupFormat || header.format > kBackupFormatMax) {
    return absl::FailedPreconditionError(base::ToAbsl(
        fmt::format("the backup has format {}, and this program reads formats up to {}: use "
                    "the release that wrote it, or a newer one",
                    header.format, kBackupFormatMax)));
  }
  // Users and roles change without a revision.
  const bool holds_nothing =
      !BackupHasAuth(header.format) && header.after_revision == header.revision;
  if (header.revision < 1 || header.after_revision < 0 || header.after_revision > header.revision ||
      holds_nothing) {
    return Broken("its header has the impossible revision {} (base revision {})", header.revision,
                  header.after_revision);
  }
  header_ = header;
  last_revision_ = header.after_revision;
  state_ = State::kOpen;
  return absl::OkStatus();
}

absl::Status BackupRules::OnRecord(const Record& record) {
  if (absl::Status status = CheckOpen("a record"); !status.ok()) return status;
  if (header_.after_revision != 0) return Broken("an incremental backup contains a record");
  if (absl::Status status = CheckRecord(record); !status.ok()) return status;
  if (record.mod_revision > header_.revision) {
    return Broken("key {} changed at revision {}, after the backup's revision {}",
                  base::Printable(record.key), record.mod_revision, header_.revision);
  }
  if (any_key_ && record.key <= last_key_) {
    return Broken("key {} is out of order: it follows {}", base::Printable(record.key),
                  base::Printable(last_key_));
  }
  any_key_ = true;
  last_key_.assign(record.key);
  ++counts_.records;
  return absl::OkStatus();
}

absl::Status BackupRules::OnLease(int64_t id, int64_t granted_ttl_s) {
  if (absl::Status status = CheckOpen("a lease"); !status.ok()) return status;
  if (id == 0 || granted_ttl_s < 1)
    return Broken("lease {:x} has an invalid ID or TTL ({} s)", id, granted_ttl_s);
  ++counts_.leases;
  return absl::OkStatus();
}

absl::Status BackupRules::OnRevision(int64_t revision, int events) {
  if (absl::Status status = CheckOpen("a revision"); !status.ok()) return status;
  if (header_.after_revision == 0) return Broken("a full backup contains events");
  const bool continues =
      BackupSpansFrames(header_.format) && revision == last_revision_ && counts_.events > 0;
  if ((revision <= last_revision_ && !continues) || revision > header_.revision) {
    return Broken(
        "revision {} is out of order: it follows {}, in an incremental backup that ends at {}",
        revision, last_revision_, header_.revision);
  }
  if (events < 1) return Broken("revision {} has no events", revision);
  last_revision_ = revision;
  return absl::OkStatus();
}

absl::Status BackupRules::OnEvent(const Record& record, bool deletion) {
  if (absl::Status status = CheckOpen("an event"); !status.ok()) return status;
  if (record.key.empty()) return Broken("a key is empty");
  if (!deletion) {
    if (absl::Status status = CheckRecord(record); !status.ok()) return status;
  }
  if (record.mod_revision != last_revision_) {
    return Broken("an event of revision {} appears among the events of revision {}",
                  record.mod_revision, last_revision_);
  }
  ++counts_.events;
  return absl::OkStatus();
}

absl::Status BackupRules::OnAuthItem(AuthPlace place) {
  if (absl::Status status = CheckOpen("a user or role"); !status.ok()) return status;
  if (!BackupHasAuth(header_.format))
    return Broken("a backup in format {} contains a user or role", header_.format);
  const bool is_state = std::get<AuthPart>(place) == AuthPart::kState;
  if (place <= last_auth_ || is_state != (counts_.auth_items == 0) ||
      is_state != std::get<1>(place).empty()) {
    return Broken("item {} of its users and roles is out of place, or has no name",
                  counts_.auth_items + 1);
  }
  last_auth_ = std::move(place);
  ++counts_.auth_items;
  return absl::OkStatus();
}

absl::Status BackupRules::OnEnd(const Counts& told) {
  if (absl::Status status = CheckOpen("an end record"); !status.ok()) return status;
  if (told.auth_items != counts_.auth_items ||
      (BackupHasAuth(header_.format) && counts_.auth_items == 0)) {
    return Broken("its users and roles are incomplete: it declares {} items but contains {}",
                  told.auth_items, counts_.auth_items);
  }
  if (!(told == counts_)) {
    return Broken("it declares {} records, {} leases and {} events, but contains {}, {} and {}",
                  told.records, told.leases, told.events, counts_.records, counts_.leases,
                  counts_.events);
  }
  state_ = State::kEnded;
  return absl::OkStatus();
}

absl::Status BackupRules::OnPadding() {
  if (state_ == State::kEnded) return absl::OkStatus();
  return Broken("padding before the end");
}

absl::Status BackupRules::OnFinish() const {
  if (state_ == State::kEnded) return absl::OkStatus();
  return absl::DataLossError("the backup is cut off: it has no end record");
}

}  // namespace holdfast::protocol
