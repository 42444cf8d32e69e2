#include "client/core/overrides.h"

#include <algorithm>
#include <string>

namespace holdfast::internal {

bool Overrides::SetFromAgent(const v1::LoadHead::Override& received, std::string_view prefix) {
  id_of_agent_ = received.id();
  auto withdrawn = std::make_shared<WithdrawnKeys>();
  for (const std::string& key : received.withdrawn()) {
    if (key.empty() || key.starts_with(prefix)) withdrawn->insert(key);
  }
  withdrawn_ = withdrawn->empty() ? nullptr : std::move(withdrawn);
  Override file = {.present = false, .put = {}, .deleted = {}, .note = received.note()};
  for (const mvccpb::KeyValue& kv : received.put()) {
    if (kv.key().starts_with(prefix)) file.put.push_back({.key = kv.key(), .value = kv.value()});
  }
  for (const std::string& key : received.deleted()) {
    if (key.starts_with(prefix)) file.deleted.push_back(key);
  }
  std::ranges::sort(file.put, {}, &Entry::key);
  std::ranges::sort(file.deleted);
  file.present = !file.put.empty() || !file.deleted.empty();
  const bool had_values = std::exchange(from_agent_, std::move(file)).present;
  return had_values || from_agent_.present;
}

}  // namespace holdfast::internal
