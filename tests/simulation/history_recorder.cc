#include "tests/simulation/history_recorder.h"

#include <map>

#include "tests/simulation/callers.h"
#include "tests/simulation/judge.h"
#include "tests/simulation/report.h"

namespace holdfast::simulation {
namespace {

constexpr absl::Duration kWatchAgainAfter = absl::Milliseconds(100);
constexpr absl::Duration kLookForRaiseEvery = absl::Seconds(2);

Version VersionOf(const mvccpb::KeyValue& record) {
  return {.revision = record.mod_revision(),
          .value = AbbreviateValue(record.value()),
          .created = record.create_revision(),
          .count = record.version(),
          .expires = record.holdfast_expires(),
          .seen_at = Now()};
}

// Returns false if the member did not serve that revision.
bool LoadRevision(EtcdClient& client, int64_t revision, Timeline* timeline) {
  auto request = RequestFor<etcdserverpb::RangeRequest>("");
  request.set_serializable(true);
  request.set_revision(revision);
  auto result = client.Range(request);
  if (!result.ok()) return false;
  Versions all;
  for (const mvccpb::KeyValue& record : result->kvs()) all[record.key()] = VersionOf(record);
  timeline->Load(revision, all, Now());
  return true;
}

void LogRevision(const Versions& events) {
  for (const auto& [key, version] : events) {
    WriteEvent(kLogLine, fmt::format("revision {}: {} = {}", version.revision, AbbreviateValue(key),
                                     version.value.value_or("(deleted)")));
  }
}

void AddEvents(const etcdserverpb::WatchResponse& response, const Process* member,
               Timeline* timeline) {
  std::map<int64_t, Versions> revisions;
  for (const mvccpb::Event& event : response.events()) {
    Version version = VersionOf(event.kv());
    if (event.type() == mvccpb::Event::DELETE) version.value.reset();
    revisions[version.revision][event.kv().key()] = version;
  }
  for (const auto& [revision, events] : revisions) {
    if (revision > timeline->last()) LogRevision(events);
    const std::string problem = timeline->Add(revision, events);
    Judge<"G2/histories-differ">().Expect(problem.empty(), "in a watch of {}, {}", member->name,
                                          problem);
  }
}

}  // namespace

void RecordHistory(const Process* member, const std::string& user, Timeline* timeline) {
  EtcdClient client(AddressFor(ThisProcess(), member->host, kClientPort), user);
  // Until a write follows the revision that was loaded, the store may be a restored one whose first
  // leader has yet to raise it.
  int64_t loaded = -1;
  for (Sleep(kWatchAgainAfter); member->alive(); Sleep(kWatchAgainAfter)) {
    auto request = RequestFor<etcdserverpb::WatchCreateRequest>("");
    request.set_start_revision(timeline->last() + 1);
    // Only a new watch shows that the revision was raised, unless a write follows.
    const auto watch = client.Watch(
        request, loaded == timeline->last() ? kLookForRaiseEvery : absl::InfiniteDuration());
    etcdserverpb::WatchResponse response;
    // After a lost connection, the response may come from the next process on that machine.
    while (watch->Read(&response) && !response.canceled() &&
           (member->alive() || !response.created())) {
      AddEvents(response, member, timeline);
    }
    if (response.compact_revision() == 0) {
      client.ForgetToken();
    } else if (member->alive() && LoadRevision(client, response.compact_revision(), timeline)) {
      loaded = response.compact_revision();
    }
  }
}

Values ValuesOf(const etcdserverpb::RangeResponse& response) {
  Values values;
  for (const mvccpb::KeyValue& record : response.kvs())
    values[record.key()] = AbbreviateValue(record.value());
  return values;
}

}  // namespace holdfast::simulation
