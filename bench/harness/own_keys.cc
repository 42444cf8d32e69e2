#include "bench/harness/own_keys.h"

#include <functional>

#include <fmt/format.h>
#include <algorithm>
#include <charconv>

#include "base/prefix_end.h"
#include "base/rng.h"
#include "base/strings.h"
#include "bench/cluster/connect.h"
#include "bench/harness/auth_calls.h"
#include "bench/harness/session.h"
#include "ctl/common/progress.h"
#include "etcd/rpc.pb.h"

namespace holdfast::bench {
namespace {

constexpr size_t kRunIdDigits = 8;

using KeyFilter = std::function<bool(const std::string&)>;

// Deletes keys by name, because a range could include a key that somebody else has just written.
absl::Status DeleteMatchingKeys(const UserCalls& calls, const std::string& prefix,
                                const KeyFilter& matches, uint64_t* removed) {
  constexpr int64_t kListedKeys = 2048;
  ctl::ProgressLine progress("removing the benchmark's keys", 0, ctl::ProgressLine::Unit::kKeys);
  etcdserverpb::RangeRequest list;
  list.set_key(prefix);
  list.set_range_end(base::PrefixEnd(prefix));
  list.set_keys_only(true);
  list.set_limit(kListedKeys);
  while (true) {
    etcdserverpb::RangeResponse page;
    absl::Status status = calls.Call(kKvRangeMethod, list, &page);
    for (auto kv = page.kvs().begin(); status.ok() && kv != page.kvs().end();) {
      etcdserverpb::TxnRequest txn;
      size_t bytes = 0;
      for (; kv != page.kvs().end() && std::cmp_less(txn.success_size(), kMaxTxnOps) &&
             bytes < kMaxTxnBytes;
           ++kv) {
        if (matches(kv->key()))
          txn.add_success()->mutable_request_delete_range()->set_key(kv->key());
        bytes += kv->key().size();
      }
      status = calls.Call("/etcdserverpb.KV/Txn", txn);
      if (status.ok()) *removed += txn.success_size();
      progress.Add(txn.success_size());
    }
    if (!status.ok() || !page.more() || page.kvs().empty()) return status;
    list.set_key(page.kvs().rbegin()->key() + '\0');
  }
}

bool RemoveMatchingKeys(const Options& options, const std::string& prefix,
                        const KeyFilter& matches) {
  if (options.endpoints.empty()) return true;
  const auto endpoints = GivenEndpoints(options);
  absl::Status status = endpoints.status();
  uint64_t removed = 0;
  for (const std::string& endpoint : endpoints.value_or(std::vector<std::string>())) {
    status = DeleteMatchingKeys(UserCalls(endpoint, LoginOf(endpoint).token, options.timeout),
                                prefix, matches, &removed);
    if (!status.ok()) continue;
    fmt::print(stderr, "removed {} keys under {}\n", removed, base::Printable(prefix));
    return true;
  }
  fmt::print(stderr,
             "holdfast-bench: keys may be left under {}: {}; to remove them, run this command "
             "again with --clean-up\n",
             base::Printable(prefix), base::Message(status));
  return false;
}

}  // namespace

std::string NewRunPrefix(const Options& options) {
  return fmt::format("{}m{:0{}x}/", options.key_prefix, static_cast<uint32_t>(base::RandomSeed()),
                     kRunIdDigits);
}

bool RemoveKeysOfCommand(const Options& options) {
  if (options.command == Command::kMirror) {
    const std::string start = options.key_prefix + "m";
    return RemoveMatchingKeys(options, start, [&](std::string_view key) {
      const size_t slash = start.size() + kRunIdDigits;
      return key.find_first_not_of("0123456789abcdef", start.size()) == slash && key[slash] == '/';
    });
  }
  const bool inserts =
      std::ranges::any_of(options.workloads, [](const Workload& one) { return one.insert > 0; });
  const uint64_t limit = options.key_space + (inserts ? kMaxInserts : 0);
  return RemoveMatchingKeys(options, options.key_prefix, [&](std::string_view key) {
    uint64_t number = UINT64_MAX;
    return key.size() == options.key_size &&
           std::from_chars(key.begin() + options.key_prefix.size(), key.end(), number).ptr ==
               key.end() &&
           number < limit;
  });
}

bool RemoveKeysUnder(const Options& options, const std::string& prefix) {
  return RemoveMatchingKeys(options, prefix, [](const std::string&) { return true; });
}

}  // namespace holdfast::bench
