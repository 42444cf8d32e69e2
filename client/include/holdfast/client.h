// The Holdfast client: reads and writes on a Holdfast (or etcd v3) store that go on through failing
// endpoints, and that always say how old the answer can be.
//
//   auto client = holdfast::Client::Open({.endpoints = {"a:2379", "b:2379", "c:2379"}});
//   auto read = (*client)->Get("/config/limits",
//                              ReadOptions::Linearizable().OrStale(absl::Minutes(10)));
//   if (read.ok() && read->value) Use(read->value->value, read->fresh.MaxAge());
//
// Errors: see holdfast/error.h.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "holdfast/error.h"
#include "holdfast/freshness.h"
#include "holdfast/live.h"
#include "holdfast/mirror.h"
#include "holdfast/options.h"
#include "holdfast/txn.h"
#include "holdfast/types.h"

namespace holdfast {

class Client;
namespace internal {
class Engine;
Engine& EngineOf(Client& client);
// Returns a client that makes its calls through `engine`, which must outlive it.
std::unique_ptr<Client> ClientOn(Engine& engine);
}  // namespace internal

// Threads: all methods from any thread. The client owns one thread (with mirrors: a few more, for
// their feed, the disk and the validators; docs/internals/client.md); it drives every call and runs
// every callback, one at a time, so a callback must not block. A synchronous method called on that
// thread (from a callback) is refused with FailedPrecondition instead of waiting for itself.
//
// Destruction cancels what is outstanding, waits until every callback has run (with CANCELLED, or
// UNKNOWN for a write that may have been sent), and joins the thread. No method may be called once
// it has begun, except from callbacks, where calls are answered CANCELLED (through a plain pointer:
// a unique_ptr that is being reset is already null). It first tells the store that its session is
// over, if it has one, which takes a quarter of a second at most. REQUIRES: not destroyed from a
// callback.
//
// A fork() without exec, while a client is open, leaves the child without one: Open is refused
// there, and every call of the parent's client is answered ABORTED at once (a form with a callback:
// inside the call). Reads of its mirrors give what was there at the fork, as old as it is by now.
// If no client is open at the fork, parent and child each open their own. See docs/use/library.md.
//
// Limits: memory grows only with the calls that are outstanding, and each ends at its deadline.
class Client {
 public:
  using Options = ClientOptions;

  // Without mirrored prefixes it never touches the network. With them it gets the cluster's data.
  // It uses the disk cache if connections are refused, or after the policy's ClusterWait. Without a
  // cache it waits up to StartupWait, then takes the policy's defaults. Errors: InvalidArgument for
  // an endpoint that cannot be parsed or an option that makes no sense; DATA_LOSS if a prefix has
  // nothing to serve; FAILED_PRECONDITION if there is no directory for the disk cache, and in a
  // process that was forked while a client was open in its parent.
  static absl::StatusOr<std::unique_ptr<Client>> Open(Options options);
  ~Client();
  Client(const Client&) = delete;
  Client& operator=(const Client&) = delete;

  // A key that does not exist is an OK answer, nullopt, with a freshness like any other.
  Result<std::optional<Entry>> Get(std::string_view key, const ReadOptions& options = {});
  // All keys with this prefix, at one revision, fetched page by page. The freshness is that of the
  // first page. OUT_OF_RANGE if a compaction overtakes the scan: scan again.
  Result<std::vector<Entry>> Scan(std::string_view prefix, const ReadOptions& options = {});
  // One page.
  Result<RangeResult> Range(const RangeQuery& query, const ReadOptions& options = {});

  // A write under a mirrored prefix returns once this client's mirror serves it or has rejected it.
  // That wait lasts at most a second, and never changes the result. A write from a callback, and
  // the asynchronous forms below, do not wait.
  absl::StatusOr<WriteResult> Put(std::string_view key, std::string_view value,
                                  const WriteOptions& options = {});
  // Of a key that does not exist: OK, with deleted == 0.
  absl::StatusOr<WriteResult> Delete(std::string_view key, const WriteOptions& options = {});
  absl::StatusOr<WriteResult> DeletePrefix(std::string_view prefix,
                                           const WriteOptions& options = {});
  absl::StatusOr<TxnResult> Commit(const Txn& txn, const WriteOptions& options = {});

  // Proposes puts and deletes under one staged prefix (docs/run/rollouts.md), and returns the id of
  // their rollout without waiting for it; 0: they only delete prefixes that are empty. A later
  // change of a key replaces an earlier one. It is safe to repeat after an unknown outcome.
  absl::StatusOr<uint64_t> Propose(const std::vector<Op>& changes,
                                   const ProposeOptions& options = {});

  // The copy of a prefix, or of the mirrored prefix that `key_or_prefix` lies in; null: there is
  // none. Lives as long as the client.
  Mirror* mirror(std::string_view key_or_prefix) const;

  // Opens a live value, which is a typed value that stays parsed (holdfast/live.h). From now on,
  // the mirror rejects an update in which `parse` fails for the key. The value is
  // `default_value` whenever the key is absent. If the key is invalid now, the value starts with
  // the last valid one that the disk cache has, or else with the default.
  //
  // Returns FAILED_PRECONDITION if the key is under no mirrored prefix. Under a fail-closed policy,
  // it also returns NOT_FOUND if the key does not exist, and the errors of Mirror::Get.
  template <class T>
  absl::StatusOr<Live<T>> Open(std::string_view key,
                               std::function<absl::StatusOr<T>(std::string_view)> parse,
                               T default_value) {
    return OpenParsed<T>(key, std::move(parse),
                         std::make_shared<const T>(std::move(default_value)));
  }
  // The same without a default. While the key is absent, it keeps its last valid value, which the
  // disk cache has too. If none is known, it returns NOT_FOUND or the error of `parse`. It also
  // returns the errors of Mirror::Get.
  template <class T>
  absl::StatusOr<Live<T>> Open(std::string_view key,
                               std::function<absl::StatusOr<T>(std::string_view)> parse) {
    return OpenParsed<T>(key, std::move(parse), nullptr);
  }

  // Of the mirrored prefix that the key lies in; kConnecting if there is none.
  Link state(std::string_view key_or_prefix) const;
  // What this client knows of itself, for people: endpoints, prefixes, ages, refusals, disk.
  std::string Dump() const;
  // The same as figures, in the Prometheus text format.
  std::string Metrics() const;

  // Asks again for the outcome of a write that ended as MaybeCommitted: the write itself, sent once
  // more under its own number, which can not take effect twice. OK with what it did, now or then.
  // FAILED_PRECONDITION if `maybe_committed` is of no write of this client that can still be asked
  // for (without exactly_once; or too many came after it).
  absl::StatusOr<WriteResult> Resolve(const absl::Status& maybe_committed,
                                      const WriteOptions& options = {});

  // The same, asynchronous; the methods above are built on these. `done` runs exactly once, on the
  // client's thread, never inside the call itself.
  void Get(std::string_view key, const ReadOptions& options, Done<Read<std::optional<Entry>>> done);
  void Scan(std::string_view prefix, const ReadOptions& options,
            Done<Read<std::vector<Entry>>> done);
  void Range(const RangeQuery& query, const ReadOptions& options, Done<Read<RangeResult>> done);
  void Put(std::string_view key, std::string_view value, const WriteOptions& options,
           Done<WriteResult> done);
  void Delete(std::string_view key, const WriteOptions& options, Done<WriteResult> done);
  void DeletePrefix(std::string_view prefix, const WriteOptions& options, Done<WriteResult> done);
  void Commit(const Txn& txn, const WriteOptions& options, Done<TxnResult> done);
  void Propose(const std::vector<Op>& changes, const ProposeOptions& options, Done<uint64_t> done);

 private:
  friend internal::Engine& internal::EngineOf(Client& client);
  friend std::unique_ptr<Client> internal::ClientOn(internal::Engine& engine);
  class Impl;
  using ParseAny = std::function<absl::StatusOr<internal::LiveCore::Any>(std::string_view)>;
  absl::StatusOr<std::shared_ptr<internal::LiveCore>> OpenLive(
      std::string_view key, ParseAny parse, internal::LiveCore::Any default_value);
  template <class T>
  absl::StatusOr<Live<T>> OpenParsed(std::string_view key,
                                     std::function<absl::StatusOr<T>(std::string_view)> parse,
                                     internal::LiveCore::Any default_value) {
    const auto parse_any = [parse = std::move(parse)](
                               std::string_view bytes) -> absl::StatusOr<internal::LiveCore::Any> {
      absl::StatusOr<T> value = parse(bytes);
      if (!value.ok()) return value.status();
      return std::make_shared<const T>(*std::move(value));
    };
    auto core = OpenLive(key, parse_any, std::move(default_value));
    if (!core.ok()) return core.status();
    return Live<T>(*std::move(core));
  }
  explicit Client(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace holdfast
