#include "server/concurrency/caller_terms.h"

#include <algorithm>
#include <string>
#include <string_view>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/time/time.h"

namespace holdfast::server {
namespace {

constexpr std::string_view kHasLeader = "hasleader";
constexpr std::string_view kPassedOn[] = {kHasLeader, "token", "authorization",
                                          "client-api-version"};

}  // namespace

CallerTerms CallerTerms::Of(const CallContext& context, const base::Runtime& runtime) {
  CallerTerms terms = {.local = {.caller = context.caller(),
                                 .peer = context.peer(),
                                 .certificate_name = std::string(context.certificate_name())},
                       .deadline = runtime.Now() + context.TimeLeft()};
  for (const std::string_view key : kPassedOn) {
    const std::optional<std::string_view> value = context.Metadata(key);
    // HTTP/2 also carries values that are not valid gRPC metadata.
    if (value.has_value() && std::all_of(value->begin(), value->end(), absl::ascii_isprint)) {
      terms.local.metadata.emplace_back(key, *value);
    }
  }
  return terms;
}

bool CallerTerms::wants_leader() const {
  return std::any_of(local.metadata.begin(), local.metadata.end(), [](const auto& entry) {
    return entry.first == kHasLeader && entry.second == "true";
  });
}

CallerTerms CallerTerms::Detached() const {
  CallerTerms terms = {.local = {.caller = {Caller::Kind::kMember}, .metadata = local.metadata}};
  std::erase_if(terms.local.metadata, [](const auto& entry) { return entry.first == kHasLeader; });
  return terms;
}

absl::Status WhyCancelled(const CallContext& context) {
  if (context.TimeLeft() <= absl::ZeroDuration()) {
    return absl::DeadlineExceededError("context deadline exceeded");
  }
  return absl::CancelledError("context canceled");
}

}  // namespace holdfast::server
