// Reads the source or the target of a migration.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <thread>
#include <utility>

#include "absl/status/statusor.h"
#include "base/steady.h"
#include "ctl/migrate/marker.h"
#include "ctl/migrate/migration_limits.h"
#include "ctl/remote/remote.h"
#include "protocol/staging_prefixes.h"

namespace holdfast::ctl {

// All keys of a range at one revision, one after the other, by pages.
class Scan {
 public:
  // `revision` 0: the newest, and of all pages the same.
  Scan(Remote* remote, std::string from, std::string end, int64_t revision)
      : remote_(*remote), from_(std::move(from)), end_(std::move(end)), revision_(revision) {}

  // False: no more. The marker is passed over.
  absl::StatusOr<bool> Next(mvccpb::KeyValue* kv) {
    while (true) {
      if (at_ == page_.kvs_size()) {
        if (last_page_) return false;
        if (absl::Status status = Fetch(); !status.ok()) return status;
        continue;
      }
      *kv = std::move(*page_.mutable_kvs(at_++));
      if (!IsOfMigration(kv->key())) return true;
    }
  }
  // The same, and so are the keys of rules and rollouts.
  absl::StatusOr<bool> NextCopied(mvccpb::KeyValue* kv) {
    absl::StatusOr<bool> more = Next(kv);
    while (more.value_or(false) && protocol::IsStagingKey(kv->key())) more = Next(kv);
    return more;
  }
  int64_t revision() const { return revision_; }

 private:
  absl::Status Fetch() {
    etcdserverpb::RangeRequest request;
    request.set_key(from_);
    request.set_range_end(end_);
    request.set_revision(revision_);
    request.set_limit(limit_);
    at_ = 0;
    const absl::Duration begin = base::SteadyNow();
    absl::Status status = remote_.Range(request, &page_);
    while ((absl::IsUnavailable(status) || absl::IsUnauthenticated(status)) &&
           base::SteadyNow() - begin < kSourceGiveUp) {
      std::this_thread::sleep_for(absl::ToChronoMilliseconds(kKeepAliveEvery));
      status = remote_.Range(request, &page_);
    }
    if (!status.ok()) return status;
    if (revision_ == 0) revision_ = page_.header().revision();
    last_page_ = !page_.more() || page_.kvs().empty();
    size_t bytes = 0;
    for (const mvccpb::KeyValue& kv : page_.kvs()) bytes += BytesOf(kv);
    if (!page_.kvs().empty()) {
      from_ = page_.kvs(page_.kvs_size() - 1).key() + '\0';
      const int64_t fit = static_cast<int64_t>(kPageBytes / (bytes / page_.kvs_size() + 1));
      limit_ = std::clamp(fit, kPageKeysMin, kPageKeysMax);
    }
    return absl::OkStatus();
  }

  Remote& remote_;
  std::string from_;
  const std::string end_;
  int64_t revision_;
  int64_t limit_ = kPageKeysMin;
  etcdserverpb::RangeResponse page_;
  int at_ = 0;
  bool last_page_ = false;
};

}  // namespace holdfast::ctl
