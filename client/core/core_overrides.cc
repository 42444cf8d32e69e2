// The part of MirrorCore that handles an override which cannot be served as it is.
#include <memory>
#include <optional>
#include <string_view>

#include "client/core/mirror_core.h"

namespace holdfast::internal {

// An override may lock a user out, so its keys must not keep their old values meanwhile. If the
// store's data has not changed, the override itself is what was rejected.
std::shared_ptr<const WithdrawnKeys> MirrorCore::BlockedOverride() const {
  if (!FailsClosed() || !WithdrawsKeys() || !rejection_.is_active() || head().layer == nullptr ||
      head().layer == served().layer ||
      head().store_records().Digest() == served().store_records().Digest()) {
    return nullptr;
  }
  auto keys = std::make_shared<WithdrawnKeys>();
  for (const auto& [key, beneath] : *head().hidden) {
    if (ContentOf(head().records, key) != ContentOf(served().records, key)) keys->insert(key);
  }
  return keys->empty() ? nullptr : keys;
}

// Only this key is uncovered, because the rest of the override may correct other values, or revoke
// a permission.
std::optional<MirrorCore::Uncovered> MirrorCore::WithoutOverrideOf(std::string_view key) {
  if (served().layer == nullptr || !served().layer->file.Names(key)) return std::nullopt;
  Build();
  Uncovered data;
  if (const Version* const cached = CachedAlternative())
    data.cached = versions_.BuildWithoutOverrideOf(*cached, key);
  data.served = versions_.BuildWithoutOverrideOf(served(), key);
  if (data.cached.has_value()) data.cached->layer = data.served.layer;
  return data;
}

void MirrorCore::ServeUncovered(const Uncovered& data) {
  const Version before = served();
  if (data.cached.has_value()) startup_.cached = data.cached;
  versions_.ServeAgain(data.served);
  cache_.Renumber(before.build, served().build);
  PublishOlder(before.records);
}

}  // namespace holdfast::internal
