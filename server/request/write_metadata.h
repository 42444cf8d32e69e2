// Builds the revision metadata (a Note) that an RPC handler attaches to a write, and that the store
// keeps with the write's revision: when it arrived, from where and why (Changes H1). The user is
// added when the command is applied.
//
// All functions are thread-safe.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "holdfast/command.pb.h"
#include "wire/grpc/call_context.h"

namespace holdfast::server {

// The gRPC metadata key for the reason of a write. Its value is percent-encoded UTF-8.
inline constexpr char kWhyKey[] = "holdfast-why";
// The longest reason, after decoding. A longer one is rejected, not truncated.
inline constexpr size_t kWhyBytesMax = 256;

// Returns InvalidArgument if the reason is too long or is not UTF-8.
absl::Status CheckWhy(std::string_view why);
// Returns the decoded value of kWhyKey, or an empty string if there is none. A '%' that is not
// followed by two hex digits is kept as it is. Errors are those of CheckWhy.
absl::StatusOr<std::string> WhyOf(const CallContext& context);

// Returns the revision metadata for a call, without a time: the client's address, the reason `why`,
// and the name in the client's certificate if the caller is not a user. REQUIRES:
// CheckWhy(why).ok().
command::v1::Note RevisionMetadataOf(const CallContext& context, std::string_view why = {});

// Encodes `note` for Command.note, with the time `now` from this member's wall clock.
std::string EncodeWithTime(const command::v1::Note& note, absl::Time now);
// The same, for a command that revokes or expires a lease. It sets the note's kind to LEASE_END.
std::string EncodeLeaseEndWithTime(command::v1::Note note, absl::Time now);

}  // namespace holdfast::server
