#include "ctl/migrate/migrate.h"

#include <algorithm>
#include <chrono>
#include <csignal>
#include <optional>
#include <set>
#include <thread>
#include <utility>

#include <fmt/format.h>

#include "absl/strings/escaping.h"
#include "base/prefix_end.h"
#include "base/steady.h"
#include "base/strings.h"
#include "ctl/migrate/key_scan.h"
#include "ctl/migrate/lease_copier.h"
#include "ctl/migrate/marker.h"
#include "ctl/migrate/migrate_users.h"
#include "ctl/migrate/migration_limits.h"
#include "ctl/migrate/ordered_writer.h"
#include "ctl/migrate/revision_inbox.h"
#include "ctl/remote/remote.h"
#include "holdfast/members.grpc.pb.h"
#include "protocol/etcd_texts.h"
#include "protocol/key_attributes.h"
#include "protocol/large_values.h"
#include "protocol/reasons.h"
#include "protocol/staging_prefixes.h"

namespace holdfast::ctl {
namespace {

using etcdserverpb::RequestOp;

// Of one transaction: below etcd's and our request limit of 1.5 MiB with room for its own.
constexpr size_t kTxnBytesMax = size_t{1} << 20;
constexpr uint64_t kStagingKeysShownMax = 20;
constexpr absl::Duration kReportEvery = absl::Seconds(1);

volatile std::sig_atomic_t g_interrupted = 0;
void OnSignal(int) { g_interrupted = 1; }

void HandleSignals(void (*handler)(int)) {
  std::signal(SIGINT, handler);
  std::signal(SIGTERM, handler);
}

ExitCode Fail(const absl::Status& status, Io io) {
  io.err << "holdfastctl: " << absl::StatusCodeToString(status.code()) << ": "
         << base::Message(status) << "\n";
  return absl::IsAborted(status) ? kMaybeCommitted : ExitCodeOf(status);
}

bool HasExpired(const mvccpb::KeyValue& kv) {
  constexpr absl::Duration kClockError = absl::Seconds(5);
  return kv.holdfast_expires() != 0 &&
         absl::FromUnixSeconds(kv.holdfast_expires()) <= absl::Now() + kClockError;
}

class Migration {
 public:
  Migration(const Common& common, const MigrateArgs& args, Remote* source, Remote* target, Io io)
      : args_(args), source_(*source), target_(*target), io_(io), leases_(source, target) {
    if (args.users) users_.emplace(common, args, source, io);
  }

  absl::Status Run();

 private:
  absl::Status Begin();
  // Before anything is written.
  absl::Status LookAtUsers();
  // Of an earlier run: keeps its leases alive from here on, and brings back what has expired in
  // the target since, and not in the source.
  absl::Status TakeUpLeases();
  absl::Status Mend(const std::string& key, OrderedWriter::Step* step, int64_t revision = 0);
  absl::Status CopyPartsIfRenewed(const mvccpb::KeyValue& written, OrderedWriter::Step* step);
  absl::Status Copy();
  // Moves marker_.seen to the source's newest state. FailedPrecondition: the source no longer has
  // the history that was copied.
  absl::Status ConfirmSource();
  // Records in the target's marker that no later run may resume from the replaced source.
  absl::Status NoteReplaced(const protocol::StoreId& newer);
  // Until a signal, --until-caught-up, or this revision of the source.
  absl::Status Follow(int64_t until = INT64_MAX);
  absl::Status FollowToTheEnd();
  absl::Status Apply(const WatchedRevision& revision);
  absl::Status AddOp(const mvccpb::Event& event, OrderedWriter::Step* step);
  absl::Status Flush(OrderedWriter::Step* step);
  absl::Status Verify();
  absl::Status RaiseRevision();
  absl::Status Finish();
  absl::Status PutMarker(const std::string& before, bool create);
  bool Wanted(const std::string& key) const {
    return !IsOfMigration(key) && !protocol::IsStagingKey(key) && key.starts_with(marker_.prefix);
  }
  bool Full(const OrderedWriter::Step& step, size_t more) const {
    return static_cast<int>(step.ops.size()) + 2 > args_.max_txn_ops ||
           (!step.ops.empty() && step.bytes + more > kTxnBytesMax);
  }
  void Report(int64_t lag, bool always = false);

  std::set<protocol::Upload> new_uploads_;  // Their parts were copied, but no manifest yet.
  const MigrateArgs& args_;
  Remote& source_;
  Remote& target_;
  Io io_;
  Marker marker_;  // after the youngest step
  std::unique_ptr<OrderedWriter> writer_;
  LeaseCopier leases_;
  std::optional<UserMigration> users_;
  uint64_t keys_ = 0;
  uint64_t staging_keys_ = 0;  // that were left out
  uint64_t events_ = 0;
  absl::Duration reported_ = -absl::InfiniteDuration();
};

absl::Status Migration::PutMarker(const std::string& before, bool create) {
  etcdserverpb::TxnRequest request;
  etcdserverpb::Compare& compare = *request.add_compare();
  compare.set_result(etcdserverpb::Compare::EQUAL);
  compare.set_key(MarkerKey());
  if (create) {
    compare.set_target(etcdserverpb::Compare::VERSION);
    compare.set_version(0);
  } else {
    compare.set_target(etcdserverpb::Compare::VALUE);
    compare.set_value(before);
  }
  auto& put = *request.add_success()->mutable_request_put();
  put.set_key(MarkerKey());
  put.set_value(marker_.Encode());
  etcdserverpb::TxnResponse response;
  absl::Status status = target_.Once([&](const auto& channel, grpc::ClientContext* context) {
    return etcdserverpb::KV::NewStub(channel)->Txn(context, request, &response);
  });
  if (!status.ok()) return status;
  if (response.succeeded()) return absl::OkStatus();
  return absl::FailedPreconditionError("another migration into this store has just started");
}

absl::Status Migration::LookAtUsers() {
  if (args_.finish && !users_.has_value() && HasMigratedUsers(target_)) {
    return absl::FailedPreconditionError(
        "an earlier run copied users: finish with --users too, so that their latest changes are "
        "copied and auth is turned on");
  }
  if (users_.has_value()) return users_->Plan();
  const absl::StatusOr<bool> source_is_secured = RequiresLogin(source_);
  if (!source_is_secured.ok() || !*source_is_secured) return source_is_secured.status();
  const absl::StatusOr<bool> target_is_secured = RequiresLogin(target_);
  if (!target_is_secured.ok() || *target_is_secured) return target_is_secured.status();
  return absl::FailedPreconditionError(
      "the source has auth on and the target has not, so any client could access the keys there: "
      "add --users, or turn auth on in the target first");
}

absl::Status Migration::Begin() {
  auto source = source_.State();
  if (!source.ok()) {
    const char* const advice =
        IsAccessDenied(source.status())
            ? ". Log in to the source with --from-user, as a user who may read all keys"
            : "";
    return absl::Status(
        source.status().code(),
        base::ToAbsl(fmt::format("the source: {}{}", base::Message(source.status()), advice)));
  }
  const auto target = target_.State();
  if (!target.ok()) return target.status();
  if (source->store.cluster_id == target->store.cluster_id) {
    return absl::InvalidArgumentError("--from and --endpoints are the same cluster");
  }
  etcdserverpb::RangeRequest request;
  request.set_key(MarkerKey());
  etcdserverpb::RangeResponse found;
  if (absl::Status status = target_.Range(request, &found); !status.ok()) return status;
  std::string before;
  if (!found.kvs().empty()) {
    before = found.kvs(0).value();
    const std::optional<Marker> marker = Marker::Decode(before);
    const bool same = marker.has_value() && marker->source_cluster == source->store.cluster_id &&
                      marker->prefix == args_.prefix;
    if (same && !args_.force) {
      if (absl::Status status = LookAtUsers(); !status.ok()) return status;
      marker_ = *marker;
      if (absl::Status status = ConfirmSource(); !status.ok()) return status;
      io_.err << fmt::format("holdfastctl: resuming the migration at revision {}{}\n",
                             marker_.revision,
                             marker_.copying ? "; the initial copy is not complete yet" : "");
      writer_ = std::make_unique<OrderedWriter>(&target_, MarkerKey(), before);
      return TakeUpLeases();
    }
    if (!args_.force) {
      return absl::FailedPreconditionError(
          "the target has the progress marker of another migration (a different source or "
          "--prefix): check --from and --prefix, or start over with --force");
    }
  } else if (!args_.force) {
    request.set_key(args_.prefix.empty() ? AllKeys() : args_.prefix);
    request.set_range_end(base::PrefixEnd(args_.prefix));
    request.set_count_only(true);
    if (absl::Status status = target_.Range(request, &found); !status.ok()) return status;
    if (found.count() != 0) {
      return absl::FailedPreconditionError(base::ToAbsl(
          fmt::format("the target already has {} keys{}: use an empty target, or --force, which "
                      "overwrites keys with the same name and keeps the others",
                      found.count(), args_.prefix.empty() ? "" : " with that prefix")));
    }
  }
  if (absl::Status status = LookAtUsers(); !status.ok()) return status;
  // That may have taken minutes, in which the source compacts.
  if (users_.has_value()) source = source_.State().value_or(*source);
  marker_ = {.source_cluster = source->store.cluster_id,
             .prefix = args_.prefix,
             .revision = source->revision,
             .copying = true,
             .next_key = args_.prefix.empty() ? AllKeys() : args_.prefix,
             .part = 0,
             .seen = *source};
  if (absl::Status status = PutMarker(before, found.kvs().empty() && before.empty());
      !status.ok()) {
    return status;
  }
  writer_ = std::make_unique<OrderedWriter>(&target_, MarkerKey(), marker_.Encode());
  return absl::OkStatus();
}

absl::Status Migration::NoteReplaced(const protocol::StoreId& newer) {
  if (writer_ != nullptr) writer_->Drain().IgnoreError();
  etcdserverpb::RangeRequest request;
  request.set_key(MarkerKey());
  etcdserverpb::RangeResponse found;
  absl::Status status = target_.Range(request, &found);
  if (!status.ok() || found.kvs().empty()) return status;
  marker_ = Marker::Decode(found.kvs(0).value()).value_or(marker_);
  marker_.replaced_by = newer;
  return PutMarker(found.kvs(0).value(), /*create=*/false);
}

absl::Status Migration::ConfirmSource() {
  source_.stores().AddFromFile(marker_.seen.store);
  source_.stores().AddFromFile(marker_.replaced_by);
  const absl::Duration begin = base::SteadyNow();
  while (true) {
    const absl::StatusOr<StoreState> now = source_.State();
    absl::Status status = now.status();
    if (now.ok() &&
        protocol::Compare(now->store, marker_.seen.store) == protocol::Lineage::kNewer) {
      if (absl::Status noted = NoteReplaced(now->store); !noted.ok()) return noted;
    }
    if (now.ok() && now->revision < marker_.revision) {
      status = absl::FailedPreconditionError(
          fmt::format("the revision went back, from {} to {}", marker_.revision, now->revision));
    } else if (now.ok() && marker_.seen.revision != 0) {
      status = source_.CheckContinues(marker_.seen, *now);
    }
    if (absl::IsFailedPrecondition(status)) {
      return absl::FailedPreconditionError(fmt::format(
          "the source no longer has the history that was copied ({}): migrate into an empty target",
          base::Message(status)));
    }
    // If the history is compacted as far as the marker, the watch says so.
    if (now.ok() && (status.ok() || absl::IsOutOfRange(status) || absl::IsUnknown(status))) {
      marker_.seen = *now;
      return absl::OkStatus();
    }
    const bool passing = (absl::IsUnavailable(status) || absl::IsUnauthenticated(status)) &&
                         !marker_.replaced_by.known();
    if (!passing || base::SteadyNow() - begin > kSourceGiveUp) return About("the source", status);
    std::this_thread::sleep_for(absl::ToChronoMilliseconds(kKeepAliveEvery));
  }
}

absl::Status Migration::Flush(OrderedWriter::Step* step) {
  step->marker = marker_.Encode();
  absl::Status status = writer_->Push(std::move(*step));
  *step = {};
  return status;
}

absl::Status Migration::AddOp(const mvccpb::Event& event, OrderedWriter::Step* step) {
  RequestOp op;
  if (event.type() == mvccpb::Event::DELETE) {
    op.mutable_request_delete_range()->set_key(event.kv().key());
  } else {
    auto& put = *op.mutable_request_put();
    put.set_key(event.kv().key());
    put.set_value(event.kv().value());
    if (event.kv().lease() != 0) {
      const auto alive = leases_.Ensure(event.kv().lease());
      if (!alive.ok()) return alive.status();
      if (*alive) put.set_lease(event.kv().lease());
    }
    put.set_holdfast_expires(event.kv().holdfast_expires());
    put.set_holdfast_metadata(event.kv().holdfast_metadata());
    // With a lease, only the verification shows that an older target has dropped them.
    if (protocol::HasAttributes(put) && put.lease() == 0) protocol::RequireAttributes(&put);
  }
  step->bytes += BytesOf(event.kv());
  step->ops.push_back(std::move(op));
  return absl::OkStatus();
}

// The key as of that revision, or with 0 as of the one that the target is at.
absl::Status Migration::Mend(const std::string& key, OrderedWriter::Step* step, int64_t revision) {
  etcdserverpb::RangeRequest request;
  request.set_key(key);
  request.set_revision(revision != 0 ? revision : marker_.revision);
  etcdserverpb::RangeResponse found;
  const absl::Status status = source_.Range(request, &found);
  if (absl::IsOutOfRange(status) && revision == 0) {
    return absl::OutOfRangeError(
        "leased keys expired in the target while no migration was running, and the source has "
        "compacted the revision needed to copy them again: start over with --force and an empty "
        "target");
  }
  if (!status.ok() || found.kvs().empty()) return status;
  if (Full(*step, BytesOf(found.kvs(0)))) {
    ++marker_.mends;
    if (absl::Status flushed = Flush(step); !flushed.ok()) return flushed;
  }
  mvccpb::Event event;  // a PUT
  *event.mutable_kv() = std::move(*found.mutable_kvs(0));
  return AddOp(event, step);
}

// A renewal of a large value writes only its manifest. By then the target may have let the value
// expire, and removed its parts.
absl::Status Migration::CopyPartsIfRenewed(const mvccpb::KeyValue& written,
                                           OrderedWriter::Step* step) {
  // Abandoned uploads stay in the set. Forgetting one costs only a second copy of its parts.
  constexpr size_t kNewUploadsMax = 10000;
  if (new_uploads_.size() >= kNewUploadsMax) new_uploads_.clear();
  if (auto part = protocol::Upload::OfPart(written.key())) new_uploads_.insert(*std::move(part));
  const auto upload = protocol::Upload::NamedBy(written.key(), written.value());
  const auto manifest = protocol::Manifest::Decode(written.value());
  if (!upload.has_value() || !manifest.has_value() || new_uploads_.erase(*upload) > 0)
    return absl::OkStatus();
  absl::Status status;
  for (size_t part = 0; part < manifest->parts() && status.ok(); ++part)
    status = Mend(upload->PartKey(part), step, written.mod_revision());
  if (!status.ok()) return status;
  ++marker_.mends;
  return Flush(step);
}

absl::Status Migration::TakeUpLeases() {
  const auto ids = source_.Leases();
  if (!ids.ok()) return ids.status();
  OrderedWriter::Step step;
  for (const int64_t id : *ids) {
    const auto ours = target_.TimeToLive(id);
    if (!ours.ok()) return ours.status();
    if (ours->ttl() > 0) {
      leases_.Adopt(id, ours->grantedttl());
      continue;
    }
    const auto theirs = source_.TimeToLive(id, /*keys=*/true);
    if (!theirs.ok()) return theirs.status();
    for (const std::string& key : theirs->keys()) {
      if (theirs->ttl() <= 0 || !Wanted(key)) continue;
      if (absl::Status status = Mend(key, &step); !status.ok()) return status;
    }
  }
  if (step.ops.empty()) return absl::OkStatus();
  ++marker_.mends;
  if (absl::Status status = Flush(&step); !status.ok()) return status;
  return writer_->Drain();
}

absl::Status Migration::Copy() {
  Scan scan(&source_, marker_.next_key, base::PrefixEnd(marker_.prefix), marker_.revision);
  OrderedWriter::Step step;
  mvccpb::Event event;  // a PUT
  while (!g_interrupted) {
    const auto more = scan.Next(event.mutable_kv());
    if (absl::IsOutOfRange(more.status())) {
      return absl::OutOfRangeError(
          "the source compacted its history during the copy: turn its auto-compaction off for the "
          "migration, and start over with --force");
    }
    if (!more.ok()) return more.status();
    if (*more && protocol::IsStagingKey(event.kv().key()) &&
        ++staging_keys_ <= kStagingKeysShownMax) {
      io_.err << fmt::format(
          "holdfastctl: warning: {} is not copied, because it belongs to staged rollouts: run "
          "`holdfastctl rule set` on the target afterwards\n",
          base::Printable(event.kv().key()));
    }
    if (*more && Wanted(event.kv().key())) {
      if (Full(step, BytesOf(event.kv()))) {
        marker_.next_key = event.kv().key();
        if (absl::Status status = Flush(&step); !status.ok()) return status;
      }
      if (absl::Status status = AddOp(event, &step); !status.ok()) return status;
      ++keys_;
      Report(0);
    }
    if (*more) continue;
    marker_.copying = false;
    marker_.next_key.clear();
    if (absl::Status status = Flush(&step); !status.ok()) return status;
    if (absl::Status status = writer_->Drain(); !status.ok()) return status;
    io_.err << fmt::format("holdfastctl: copied {} keys of revision {}, {} leases\n", keys_,
                           marker_.revision, leases_.size());
    return absl::OkStatus();
  }
  return writer_->Drain();
}

absl::Status Migration::Apply(const WatchedRevision& revision) {
  // One question covers all the revisions that wait in the inbox.
  if (revision.revision > marker_.seen.revision) {
    if (absl::Status status = ConfirmSource(); !status.ok()) return status;
  }
  OrderedWriter::Step step;
  for (const mvccpb::Event& event : revision.events) {
    if (event.type() != mvccpb::Event::PUT || !Wanted(event.kv().key())) continue;
    if (absl::Status status = CopyPartsIfRenewed(event.kv(), &step); !status.ok()) return status;
  }
  // After an earlier run that ended between two parts all are written again: that changes nothing.
  int part = 0;
  for (const mvccpb::Event& event : revision.events) {
    if (!Wanted(event.kv().key())) continue;
    if (Full(step, BytesOf(event.kv()))) {
      ++part;
      if (part == 1) {
        io_.err << fmt::format(
            "holdfastctl: WARNING: revision {} has {} events, more than fit into one transaction "
            "with --max-txn-ops={}: it is split into several, so readers of the target may see it "
            "partly applied\n",
            revision.revision, revision.events.size(), args_.max_txn_ops);
      }
      marker_.revision = revision.revision;
      marker_.part = part;
      if (absl::Status status = Flush(&step); !status.ok()) {
        return status;
      }
    }
    if (absl::Status status = AddOp(event, &step); !status.ok()) return status;
    ++events_;
  }
  const bool any = !step.ops.empty();
  marker_.revision = revision.revision;
  marker_.part = 0;
  // Without one, a revision of other prefixes is not worth a transaction: it is seen again.
  return any ? Flush(&step) : absl::OkStatus();
}

absl::Status Migration::Follow(int64_t until) {
  Inbox inbox;
  RevisionWatch watch(&source_);
  const int64_t from = marker_.part != 0 ? marker_.revision : marker_.revision + 1;
  std::thread receiver([&] {
    inbox.SetEnd(watch.Run(from, kSourceGiveUp, [&inbox](WatchedRevision revision) {
      return inbox.Put(std::move(revision));
    }));
  });
  absl::Status status;
  int64_t source_revision = INT64_MAX;
  absl::Duration asked = -absl::InfiniteDuration();
  while (status.ok() && !g_interrupted && marker_.revision < until) {
    std::optional<WatchedRevision> revision = inbox.Take(absl::Milliseconds(100));
    const int64_t seen_before = marker_.seen.revision;
    if (revision.has_value()) {
      status = Apply(*revision);
      // Apply has just asked the source, and this was its newest revision.
      if (status.ok() && args_.until_caught_up && marker_.seen.revision != seen_before &&
          marker_.revision >= marker_.seen.revision) {
        break;
      }
    } else {
      status = writer_->Drain();
      if (status.ok()) status = inbox.end();
    }
    // Busy: once a second. Idle: at once, for it may be the end.
    if (status.ok() && (!revision.has_value() || base::SteadyNow() - asked > kReportEvery)) {
      const auto now = source_.State();
      if (now.ok()) source_revision = now->revision;
      asked = base::SteadyNow();
      Report(source_revision == INT64_MAX ? -1 : source_revision - marker_.revision);
      if (args_.until_caught_up && marker_.revision >= source_revision) {
        status = writer_->Drain();
        break;
      }
    }
  }
  inbox.Close();
  watch.Stop();
  receiver.join();
  if (status.ok()) status = writer_->Drain();
  return status;
}

// No signal makes a cut over of a target that lags.
absl::Status Migration::FollowToTheEnd() {
  if (absl::Status status = Follow(); !status.ok()) return status;
  int64_t lag = 0;
  if (!args_.until_caught_up) {
    g_interrupted = 0;  // it was the way to end
    const auto now = source_.State();
    if (now.ok() && args_.finish && marker_.revision < now->revision) {
      if (absl::Status status = Follow(now->revision); !status.ok()) return status;
    }
    lag = now.ok() ? now->revision - marker_.revision : -1;
  }
  if (g_interrupted) return absl::CancelledError("interrupted before it caught up: start it again");
  // A source that was rolled back sends no events, and would pass for one that is caught up.
  if (args_.until_caught_up || args_.finish) {
    if (absl::Status status = ConfirmSource(); !status.ok()) return status;
  }
  Report(lag, /*always=*/true);
  return absl::OkStatus();
}

void Migration::Report(int64_t lag, bool always) {
  if (!always && base::SteadyNow() - reported_ < kReportEvery) return;
  reported_ = base::SteadyNow();
  if (marker_.copying) {
    io_.err << fmt::format("copying: {} keys so far\n", keys_);
  } else {
    io_.err << fmt::format("at revision {} of the source, lag {}, {} events applied\n",
                           marker_.revision, lag < 0 ? "unknown" : fmt::format("{}", lag), events_);
  }
}

absl::Status Migration::Verify() {
  const std::string from = marker_.prefix.empty() ? AllKeys() : marker_.prefix;
  Scan source(&source_, from, base::PrefixEnd(marker_.prefix), marker_.revision);
  Scan target(&target_, from, base::PrefixEnd(marker_.prefix), 0);
  mvccpb::KeyValue ours, theirs;
  uint64_t same = 0, missing = 0, extra = 0, different = 0, shown = 0;
  auto more_theirs = source.NextCopied(&theirs);
  auto more_ours = target.NextCopied(&ours);
  const auto show = [&](std::string_view what, const std::string& key) {
    if (++shown <= 20) io_.err << fmt::format("{}: {}\n", what, base::Printable(key));
  };
  std::set<protocol::Upload> uploads;  // In key order, a large value comes before its parts.
  while (true) {
    if (!more_theirs.ok()) return more_theirs.status();
    if (!more_ours.ok()) return more_ours.status();
    if (!*more_theirs && !*more_ours) break;
    const bool only_theirs = !*more_ours || (*more_theirs && theirs.key() < ours.key());
    const bool only_ours = !*more_theirs || (*more_ours && ours.key() < theirs.key());
    if (!only_theirs && !only_ours) {
      if (auto upload = protocol::Upload::NamedBy(ours.key(), ours.value());
          upload && !HasExpired(ours))
        uploads.insert(*std::move(upload));
    }
    const auto is_unused_part = [&] {
      const auto upload = protocol::Upload::OfPart(theirs.key());
      return upload.has_value() && !uploads.contains(*upload);
    };
    if (only_theirs && (HasExpired(theirs) || is_unused_part())) {
      ++same;  // The target has deleted it since that revision.
    } else if (only_theirs) {
      ++missing;
      show("missing in the target", theirs.key());
    } else if (only_ours) {
      ++extra;
      show("only in the target", ours.key());
    } else if (ours.value() != theirs.value() || ours.lease() != theirs.lease() ||
               ours.holdfast_expires() != theirs.holdfast_expires() ||
               ours.holdfast_metadata() != theirs.holdfast_metadata()) {
      ++different;
      show("different", ours.key());
    } else {
      ++same;
    }
    if (!only_ours) more_theirs = source.NextCopied(&theirs);
    if (!only_theirs) more_ours = target.NextCopied(&ours);
  }
  io_.err << fmt::format(
      "holdfastctl: verified at revision {} of the source: {} keys equal, {} missing, {} "
      "different, "
      "{} only in the target\n",
      marker_.revision, same, missing, different, extra);
  if (missing + different + (args_.force ? 0 : extra) == 0) return absl::OkStatus();
  return absl::DataLossError("source and target differ");
}

absl::Status Migration::RaiseRevision() {
  if (args_.bump_revision == 0) return absl::OkStatus();
  const absl::StatusOr<StoreState> target = target_.State();
  if (!target.ok()) return target.status();
  const int64_t source_revision = std::max(marker_.revision, marker_.seen.revision);
  const bool behind = target->revision <= source_revision;
  // A store that takes in one prefix has other users, whose history is not compacted needlessly.
  if (!behind && !marker_.prefix.empty()) return absl::OkStatus();
  v1::RaiseRevisionRequest request;
  request.set_revision(source_revision + args_.bump_revision);
  v1::RaiseRevisionResponse response;
  const absl::Status status = target_.Call(&v1::Revisions::Stub::Raise, request, &response);
  if (absl::IsUnimplemented(status)) {
    if (!behind) return absl::OkStatus();
    io_.err << fmt::format(
        "holdfastctl: WARNING: the target cannot raise its revision from {} above the source's {}: "
        "restart every client that has seen the source's revisions\n",
        target->revision, source_revision);
    return absl::OkStatus();
  }
  if (status.ok()) return status;
  return absl::Status(
      status.code(),
      fmt::format("cannot raise the target's revision, which needs the role root: "
                  "{}. The migration is not finished. Fix that and run it again, or finish with "
                  "--bump-revision=0 to keep the revision",
                  base::Message(status)));
}

absl::Status Migration::Finish() {
  // Before the marker goes, so that the command can be repeated.
  if (absl::Status status = RaiseRevision(); !status.ok()) return status;
  etcdserverpb::DeleteRangeRequest request;
  etcdserverpb::DeleteRangeResponse response;
  if (users_.has_value()) {
    request.set_key(UserMarkerPrefix());
    request.set_range_end(base::PrefixEnd(request.key()));
    absl::Status status = target_.Call(&etcdserverpb::KV::Stub::DeleteRange, request, &response);
    if (!status.ok()) return status;
  }
  request.set_key(MarkerKey());
  request.clear_range_end();
  return target_.Once([&](const auto& channel, grpc::ClientContext* context) {
    return etcdserverpb::KV::NewStub(channel)->DeleteRange(context, request, &response);
  });
}

absl::Status Migration::Run() {
  // The work on users may be long, and may be cut off anywhere: there a signal ends the process.
  if (!users_.has_value()) HandleSignals(&OnSignal);
  if (absl::Status status = Begin(); !status.ok()) return status;
  if (users_.has_value()) {
    if (absl::Status status = users_->Write(); !status.ok()) return status;
    HandleSignals(&OnSignal);
  }
  if (marker_.copying) {
    if (absl::Status status = Copy(); !status.ok()) return status;
  }
  if (marker_.copying) return absl::CancelledError("interrupted while copying: start it again");
  if (absl::Status status = FollowToTheEnd(); !status.ok()) return status;
  if (args_.verify || args_.finish) {
    if (absl::Status status = Verify(); !status.ok()) return status;
  }
  if (users_.has_value()) {  // once more, so that a late change counts
    HandleSignals(SIG_DFL);
    if (absl::Status status = users_->Plan(); !status.ok()) return status;
    if (absl::Status status = users_->Write(); !status.ok()) return status;
    users_->Report();
    HandleSignals(&OnSignal);
  }
  if (args_.finish) {
    if (absl::Status status = Finish(); !status.ok()) return status;
  }
  const auto now = target_.State();
  if (args_.finish && users_.has_value()) {
    if (absl::Status status = users_->CutOver(); !status.ok()) return status;
  }
  io_.out << fmt::format("migrated up to revision {} of the source; the target is at {}\n",
                         marker_.revision, now.ok() ? now->revision : 0);
  return absl::OkStatus();
}

}  // namespace

ExitCode Migrate(const Common& common, const MigrateArgs& args, Io io) {
  const auto source = Remote::Open(args.from, common.timeout, args.from_tls, args.from_credentials);
  if (!source.ok()) return Fail(source.status(), io);
  const auto target =
      Remote::Open(common.endpoints, common.timeout, common.tls, common.credentials);
  if (!target.ok()) return Fail(target.status(), io);
  const absl::Status status = Migration(common, args, source->get(), target->get(), io).Run();
  // See protocol::RequireAttributes.
  if (base::Message(status).contains(protocol::etcd::kLeaseProvided)) {
    return Fail(absl::FailedPreconditionError(
                    "the source has keys with an expiry or metadata, which etcd cannot store: "
                    "migrate into Holdfast, or write those keys again without them"),
                io);
  }
  return status.ok() ? kOk : Fail(status, io);
}

}  // namespace holdfast::ctl
