// The part of MirrorCore that stops serving an overridden value that a new parser has rejected.
#include <optional>
#include <string_view>

#include "client/mirror/core/mirror_core.h"

namespace holdfast::internal {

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
