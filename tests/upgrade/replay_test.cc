// Old log entries give the result that they gave (Auth G3). The logs in stored/ were written by
// release 1.0.0 at each cluster version, and the digests are its own (record_logs.py).
#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <filesystem>
#include <fstream>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include <nlohmann/json.hpp>

#include "base/check.h"
#include "holdfast/command.pb.h"
#include "server/apply/state_machine.h"
#include "server/maintenance/state_hash.h"
#include "storage/log/segmented_log.h"
#include "tests/scratch_dir.h"
#include "tests/source_path.h"

namespace holdfast::server {
namespace {

// The size that the segments had, before their unused end was cut off.
constexpr uint64_t kStoredSegmentBytes = uint64_t{4} << 20;

bool NeverStop() { return false; }

// Returns every event that the store still has, with the value that it replaced.
std::vector<std::string> EventsOf(const storage::MvccStore::View& view, bool backward) {
  std::vector<std::string> events;
  const auto with_previous = [](std::string_view /*key*/) { return true; };
  const auto add = [&events](const storage::EventView& event) {
    events.push_back(fmt::format("{} {} {}={} was {}", event.revision, event.is_delete,
                                 event.kv.key, event.kv.value,
                                 event.previous.has_value() ? event.previous->value : "missing"));
    return true;
  };
  const int64_t first = view.applied().compact_revision + 1;
  CHECK_OK(backward ? view.ScanHistoryBack(first, with_previous, add)
                    : view.ScanHistory(first, with_previous, add));
  return events;
}

class StoredLog {
 public:
  explicit StoredLog(uint32_t version) {
    std::filesystem::copy(SourcePath(fmt::format("tests/upgrade/stored/version-{}", version)),
                          dir_.path(), std::filesystem::copy_options::recursive);
    expected_ = nlohmann::json::parse(std::ifstream(dir_ / "expected.json"));
    for (const auto& segment : std::filesystem::directory_iterator(dir_ / "log"))
      std::filesystem::resize_file(segment.path(), kStoredSegmentBytes);
    const auto log =
        storage::SegmentedLog::Open({.dir = dir_ / "log", .segment_bytes = kStoredSegmentBytes});
    CHECK_OK(log.status());
    entries_ = (*log)->Read(Index(1), Index(expected_["index"].get<uint64_t>()), SIZE_MAX).value();
    CHECK(entries_.size() == expected_["index"]);
  }

  // Opens the store of that name, which is empty unless it was recorded or opened before.
  std::unique_ptr<KvStateMachine> OpenStore(std::string_view name) const {
    KvStateMachine::Options options;
    options.dir = dir_ / name;
    options.cluster_id = expected_["cluster_id"];
    return KvStateMachine::Open(options).value();
  }

  // Returns the entries that `machine` has not applied yet.
  absl::Span<const raft::EntryRef> RestFor(const KvStateMachine& machine) const {
    return absl::MakeConstSpan(entries_).subspan(machine.applied().value);
  }

  void ExpectDigestsOf(const KvStateMachine& machine) const {
    const KvStateMachine::Pinned state = machine.Pin();
    EXPECT_EQ(HashState(*state.view, NeverStop).value(), expected_["hash"].get<uint32_t>());
    ASSERT_FALSE(expected_["hashes"].empty());
    for (const auto& [revision, hash] :
         expected_["hashes"].get<std::vector<std::pair<int64_t, uint32_t>>>()) {
      ASSERT_EQ(HashRecords(*state.view, revision, NeverStop).value(), hash) << revision;
    }
  }

 private:
  ScratchDir dir_;
  nlohmann::json expected_;
  std::vector<raft::EntryRef> entries_;
};

class Replay : public ::testing::TestWithParam<uint32_t> {};
INSTANTIATE_TEST_SUITE_P(Version, Replay, ::testing::Values(0, 3, 7, 9, 10),
                         ::testing::PrintToStringParamName());

TEST_P(Replay, InOneBatchGivesTheSameDigests) {
  const StoredLog log(GetParam());
  const auto machine = log.OpenStore("new");
  ASSERT_EQ(machine->Apply(log.RestFor(*machine)), absl::OkStatus());
  EXPECT_EQ(machine->level(), GetParam());
  log.ExpectDigestsOf(*machine);
}

// A start reads the rules and limits from the store, if the version has any.
TEST_P(Replay, WithARestartAfterEachEntryGivesTheSameDigests) {
  const StoredLog log(GetParam());
  for (;;) {
    const auto machine = log.OpenStore("new");
    if (log.RestFor(*machine).empty()) return log.ExpectDigestsOf(*machine);
    ASSERT_EQ(machine->Apply(log.RestFor(*machine).first(1)), absl::OkStatus());
    ASSERT_EQ(machine->Flush().status(), absl::OkStatus());
  }
}

// Release 0.12.0 and earlier ones passed these fields into the log without knowing them.
TEST(ReplayBeforeFormat4, IgnoresTheAttributesOfAPut) {
  const ScratchDir dir;
  const auto machine = KvStateMachine::Open({.dir = dir / "db", .store = {}}).value();
  command::v1::Command command;
  command.mutable_put()->set_key("k");
  command.mutable_put()->set_holdfast_expires(1);
  command.mutable_put()->set_holdfast_metadata("label");
  const auto entry = std::make_shared<storage::Entry>(
      storage::Entry{.term = Term(1), .index = Index(1), .payload = command.SerializeAsString()});
  ASSERT_EQ(machine->Apply({entry}), absl::OkStatus());
  const storage::KeyValue stored =
      machine->Pin().view->Get("k").value().value_or(storage::KeyValue());
  EXPECT_EQ(stored.version, 1);
  EXPECT_EQ(stored.expires, 0);
  EXPECT_EQ(stored.metadata, "");
}

TEST(StoreOfFormat2, KeepsItsHistoryAndContinuesItInSegments) {
  const StoredLog log(3);
  const auto replayed = log.OpenStore("new");
  ASSERT_EQ(replayed->Apply(log.RestFor(*replayed)), absl::OkStatus());
  {
    const auto stored = log.OpenStore("db");
    ASSERT_GT(stored->applied_state().revision, 20);
    ASSERT_FALSE(log.RestFor(*stored).empty());
    ASSERT_EQ(stored->Apply(log.RestFor(*stored)), absl::OkStatus());
    log.ExpectDigestsOf(*stored);
    ASSERT_EQ(stored->Flush().status(), absl::OkStatus());
  }
  const auto stored = log.OpenStore("db");
  log.ExpectDigestsOf(*stored);
  for (const bool backward : {false, true}) {
    EXPECT_EQ(EventsOf(*stored->Pin().view, backward), EventsOf(*replayed->Pin().view, backward));
  }
}

}  // namespace
}  // namespace holdfast::server
