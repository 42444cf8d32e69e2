#include "wire/etcd/call_terms.h"

#include <charconv>
#include <string>
#include <string_view>

#include <fmt/format.h>

#include "base/strings.h"
#include "protocol/reasons.h"
#include "protocol/store_family.h"
#include "protocol/store_order.h"

namespace holdfast::server {
namespace {

// Digits only, and no more than fit.
absl::StatusOr<std::optional<int64_t>> FindNumber(const CallContext& context, const char* key) {
  const auto text = context.Metadata(key);
  if (!text.has_value()) return std::optional<int64_t>();
  int64_t number = 0;
  const char* const end = text->data() + text->size();
  const auto [parsed, error] = std::from_chars(text->data(), end, number);
  if (error != std::errc() || parsed != end || number < 0) {
    return absl::InvalidArgumentError(
        fmt::format("holdfast: metadata {} is '{}': use a whole number, 0 or more", key,
                    base::Printable(*text)));
  }
  return std::optional<int64_t>(number);
}

}  // namespace

absl::StatusOr<ReadTerms> ParseReadTerms(const CallContext& context) {
  const auto max_age = FindNumber(context, kMaxAgeKey);
  if (!max_age.ok()) return max_age.status();
  const auto min_revision = FindNumber(context, kMinRevisionKey);
  if (!min_revision.ok()) return min_revision.status();
  ReadTerms terms;
  if (max_age->has_value()) terms.max_age = absl::Milliseconds(**max_age);
  terms.min_revision = min_revision->value_or(0);
  return terms;
}

bool WantsLeader(const CallContext& context) { return context.Metadata(kHasLeaderKey) == "true"; }

int64_t RoundUpToMs(absl::Duration age) {
  return absl::ToInt64Milliseconds(absl::Ceil(age, absl::Milliseconds(1)));
}

void AddFreshness(CallContext* context, std::optional<absl::Duration> age, bool is_leader) {
  if (age.has_value()) {
    context->AddTrailingMetadata(kAgeKey, fmt::format("{}", RoundUpToMs(*age)));
  }
  context->AddTrailingMetadata(kProofKey, age.has_value() ? "proven" : "unknown");
  context->AddTrailingMetadata(kSourceKey, is_leader ? "leader" : "follower");
}

void AddStore(CallContext* context, const protocol::StoreId& store) {
  if (!store.known()) return;
  context->AddTrailingMetadata(kIncarnationKey, fmt::format("{:x}", store.incarnation));
  if (store.since_ms != 0) context->AddTrailingMetadata(protocol::kStoreKey, store.ToText());
}

absl::Status CheckCallersStore(const CallContext& context,
                               absl::FunctionRef<protocol::StoreId()> own) {
  if (const auto text = context.Metadata(protocol::kOwnStoreKey)) {
    uint64_t caller = 0;
    const char* const end = text->data() + text->size();
    if (std::from_chars(text->data(), end, caller, 16).ptr != end || caller == 0) {
      return absl::InvalidArgumentError(
          fmt::format("holdfast: metadata {} is '{}': use an incarnation, in hexadecimal",
                      protocol::kOwnStoreKey, base::Printable(*text)));
    }
    const uint64_t responder = own().incarnation;
    if (responder == 0 || protocol::AreUnrelated(responder, caller))
      return protocol::OtherStoreError(responder, caller);
  }
  const std::optional<std::string_view> seen = context.Metadata(protocol::kStoreKey);
  if (!seen.has_value()) return absl::OkStatus();
  const protocol::StoreId store = own();
  const std::optional<protocol::StoreId> newer = protocol::FindNewer(*seen, store);
  if (!newer.has_value()) return absl::OkStatus();
  return absl::UnavailableError(fmt::format(
      "{}: this member's store {}{}{}", protocol::kStoreReplacedText,
      protocol::ReplacedBy(store, *newer), protocol::kRespondersStoreText, store.ToText()));
}

absl::Status TooStale(std::optional<absl::Duration> age, absl::Duration max_age) {
  const std::string how_old =
      age.has_value() ? fmt::format("{} ms old", RoundUpToMs(*age)) : "of unknown age";
  return absl::FailedPreconditionError(
      fmt::format("{}{}, older than {} {}: ask another member, or allow a larger age",
                  protocol::PhraseOf(protocol::Reason::kResponseTooOld), how_old, kMaxAgeKey,
                  absl::ToInt64Milliseconds(max_age)));
}

absl::Status PastHasNoAge() {
  return absl::FailedPreconditionError(fmt::format(
      "holdfast: {} does not apply to a read at a past revision: omit one of the two", kMaxAgeKey));
}

absl::Status Behind(int64_t revision, int64_t min_revision) {
  return absl::FailedPreconditionError(
      fmt::format("holdfast: this member is at revision {}, below {} {}: ask another member",
                  revision, kMinRevisionKey, min_revision));
}

}  // namespace holdfast::server
