// Internal definitions of the C API: the structs behind its opaque handles, and conversions between
// C and C++ values.
#pragma once

#include <cstdint>
#include <cstring>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <string_view>
#include <vector>

#include "base/check.h"
#include "holdfast/client.h"
#include "holdfast/holdfast.h"

struct hf_error {
  absl::Status status;
  std::string text;
};

// The result of a read: its entries, and how stale they may be.
struct hf_read {
  std::vector<holdfast::Entry> entries;
  holdfast::Freshness fresh;
};

namespace holdfast::c_bridge {
class MirrorFeed;
}
namespace holdfast::internal {
class MirrorImpl;
}

struct hf_client {
  // The mirrors (local copies of key prefixes) by prefix. They are declared first, because they
  // outlive a retired client: hf_retire closes `client`, but leaves them readable.
  std::map<std::string, std::shared_ptr<holdfast::internal::MirrorImpl>, std::less<>> mirrors;
  // The ProcessGeneration that opened the client. A forked child has a different one.
  uint64_t process = 0;
  std::unique_ptr<holdfast::Client> client;  // Null after hf_retire.
  // Only the endpoints, the site agents, the prefixes and the name, for a forked worker that runs
  // as another user.
  holdfast::ClientOptions resolved = {};
  std::mutex feeds_mutex = {};
  // One feed, the source of a watch's updates, for each mirror that has been watched. Guarded by
  // feeds_mutex.
  std::map<holdfast::Mirror*, std::shared_ptr<holdfast::c_bridge::MirrorFeed>> feeds = {};
};

namespace holdfast::c_bridge {

std::string_view View(hf_bytes bytes);
// Returns the code of `status`. If `error` is not null, it receives a new hf_error, even for an OK
// status. The application frees it with hf_error_free.
hf_code Fail(absl::Status status, hf_error** error);
// Returns a null-terminated copy, allocated with malloc.
char* Copy(std::string_view text);
// Sets the size of `reply`, and its bytes if they fit.
void SetReply(std::string_view bytes, hf_reply* reply);
// Rounds up to nanoseconds. An infinite age becomes HF_UNKNOWN_AGE.
uint64_t ToNs(absl::Duration age);
// A value above 2^53 becomes an infinite duration.
absl::Duration FromMs(uint64_t ms);
hf_freshness ToC(const Freshness& fresh);

// A `deadline_ms` of 0 selects the default deadline.
inline WriteOptions WriteOptionsOf(uint64_t deadline_ms) {
  WriteOptions options;
  if (deadline_ms != 0) options.deadline = FromMs(deadline_ms);
  return options;
}

// Copies a WriteResult or a TxnResult to `out`, which may be null. `deleted` is the number of keys
// that the write deleted. `applied` is false if the condition of a conditional write or of a
// transaction did not hold.
template <class Written>
void FillWriteResult(const Written& written, int64_t deleted, bool applied, hf_write_result* out) {
  if (out == nullptr) return;
  *out = {};
  out->revision = written.token.revision;
  out->deleted = deleted;
  out->attempts = written.attempts;
  out->applied = applied ? 1 : 0;
  out->deduplicated = written.deduplicated ? 1 : 0;
  const std::string text = written.token.Serialize();
  CHECK(text.size() < HF_TOKEN_SIZE);
  std::memcpy(out->token, text.c_str(), text.size() + 1);
}

}  // namespace holdfast::c_bridge
