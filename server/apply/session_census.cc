#include "server/apply/session_census.h"

#include <optional>
#include <queue>
#include <string>
#include <string_view>
#include <tuple>

#include "storage/damage.h"

namespace holdfast::server {
namespace {

absl::Status UnreadableSessionError() {
  return storage::DamageError({.part = storage::Damage::Part::kData,
                               .what = "a record of the write sessions cannot be decoded"});
}

}  // namespace

absl::StatusOr<SessionClockRecord> ReadSessionClock(const storage::MvccStore::View& view) {
  const auto bytes = view.GetMeta(kMetaSessionClock);
  if (!bytes.ok()) return bytes.status();
  SessionClockRecord clock;
  const std::optional<std::string>& record = *bytes;
  if (record.has_value() && !Decode(*record, &clock)) return UnreadableSessionError();
  return clock;
}

absl::Status ForEachSession(const storage::MvccStore::View& view,
                            absl::FunctionRef<void(uint64_t id, const SessionRecord&)> visit) {
  bool is_valid = true;
  const absl::Status scanned =
      view.ScanMeta(kMetaSessionPrefix, [&](std::string_view key, std::string_view value) {
        uint64_t id = 0;
        SessionRecord session;
        is_valid = ParseSessionMetaKey(key, &id) && Decode(value, &session);
        if (is_valid) visit(id, session);
        return is_valid;
      });
  return is_valid ? scanned : UnreadableSessionError();
}

absl::StatusOr<std::vector<uint64_t>> LongestIdleSessions(const storage::MvccStore::View& view,
                                                          size_t count) {
  // The sessions of an earlier generation come first, because nobody can use them.
  std::priority_queue<std::tuple<uint64_t, uint64_t, uint64_t, uint64_t>> chosen;
  const absl::Status scanned = ForEachSession(view, [&](uint64_t id, const SessionRecord& session) {
    chosen.emplace(session.generation, session.used_ms, session.lowest, id);
    if (chosen.size() > count) chosen.pop();
  });
  if (!scanned.ok()) return scanned;
  std::vector<uint64_t> ids;
  for (; !chosen.empty(); chosen.pop()) ids.push_back(std::get<3>(chosen.top()));
  return ids;
}

}  // namespace holdfast::server
