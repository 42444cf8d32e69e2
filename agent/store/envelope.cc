#include "agent/store/envelope.h"

#include <algorithm>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "base/strings.h"
#include "wire/etcd/call_terms.h"

namespace holdfast::agent {
namespace {

constexpr std::string_view kHopByHopKeys[] = {"content-length", "content-type", "host", "te",
                                              "user-agent"};

bool IsMetadataKeyChar(char c) {
  return absl::ascii_islower(c) || absl::ascii_isdigit(c) || c == '-' || c == '_' || c == '.';
}

}  // namespace

Envelope Envelope::Of(std::string path, Identity identity, const server::CallContext& context,
                      const base::Runtime& runtime) {
  Envelope envelope = {.path = std::move(path),
                       .identity = identity,
                       .token = std::string(TokenOf(context)),
                       .deadline = runtime.Now() + context.TimeLeft()};
  context.ForEachMetadata([&envelope](std::string_view key, std::string_view value) {
    if (key != "token" && key != "authorization" && MayForward(key, value)) {
      envelope.metadata.emplace_back(key, value);
    }
  });
  return envelope;
}

std::optional<std::string_view> Find(const Metadata& metadata, std::string_view key) {
  const auto it = std::ranges::find(metadata, key, &Metadata::value_type::first);
  return it == metadata.end() ? std::nullopt : std::optional<std::string_view>(it->second);
}

Metadata TrailersOf(const grpc::ClientContext& context) {
  Metadata trailers;
  for (const auto& [key, value] : context.GetServerTrailingMetadata()) {
    const std::string_view name(key.data(), key.size());
    const std::string_view text(value.data(), value.size());
    if (MayForward(name, text)) trailers.emplace_back(name, text);
  }
  return trailers;
}

internal::AgeReport AgeFromTrailers(const Metadata& trailers) {
  return internal::ParseAgeReport(Find(trailers, server::kAgeKey),
                                  Find(trailers, server::kProofKey), std::nullopt);
}

std::string_view TokenOf(const server::CallContext& context) {
  constexpr absl::string_view kScheme = "Bearer ";
  std::string_view token = context.Metadata("token").value_or("");
  if (token.empty()) token = context.Metadata("authorization").value_or("");
  // Strip every scheme prefix that a member would strip. If the member ended up with no token, it
  // would authenticate the call by the agent's certificate.
  while (absl::StartsWithIgnoreCase(base::ToAbsl(token), kScheme)) {
    token.remove_prefix(kScheme.size());
  }
  return base::ToStd(absl::StripAsciiWhitespace(base::ToAbsl(token)));
}

bool MayForward(std::string_view key, std::string_view value) {
  if (key.empty() || !std::ranges::all_of(key, IsMetadataKeyChar)) return false;
  if (key.starts_with("grpc-") && key != "grpc-status-details-bin") return false;
  if (std::ranges::count(kHopByHopKeys, key) > 0) return false;
  return key.ends_with("-bin") || std::ranges::all_of(value, absl::ascii_isprint);
}

}  // namespace holdfast::agent
