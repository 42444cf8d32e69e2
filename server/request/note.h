// What a door says of a write for the history: when, from where, why (Changes H1). Who it was is
// added where the command is applied.
//
// Threads: any.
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

// Request metadata of a write: its reason, in UTF-8, percent-encoded.
inline constexpr char kWhyKey[] = "holdfast-why";
inline constexpr size_t kWhyBytesMax = 256;

// InvalidArgument: too long, or no UTF-8.
absl::Status CheckWhy(std::string_view why);
// Of kWhyKey; empty if there is none. A '%' without two hex digits is itself. Errors as CheckWhy.
absl::StatusOr<std::string> WhyOf(const CallContext& context);

// Without a time. REQUIRES: CheckWhy(why).ok().
command::v1::Note NoteOf(const CallContext& context, std::string_view why = {});

// For Command.note: encoded, with `now`, which is by this member's wall clock.
std::string Dated(const command::v1::Note& note, absl::Time now);
std::string DatedLeaseEnd(command::v1::Note note, absl::Time now);

}  // namespace holdfast::server
