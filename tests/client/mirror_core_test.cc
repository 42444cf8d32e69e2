// Feeds random events to MirrorCore, the pure state machine of a mirror, without threads or a disk.
// The test receives the effects that MirrorImpl would carry out, and checks the invariants of
// docs/internals/mirror.md on them.
#include "client/core/mirror_core.h"

#include <gtest/gtest.h>

#include <map>
#include <optional>
#include <string>
#include <variant>

#include "base/rng.h"

namespace holdfast::internal {
namespace {

constexpr uint64_t kIncarnation = 5;
constexpr uint64_t kMirrorId = 9;
constexpr int kSeeds = 400;
constexpr int kEvents = 300;

// Any one key may be "big", but not two. A trial can therefore make an update valid or invalid.
absl::Status Check(const MirrorSnapshot& /*before*/, const MirrorSnapshot& after) {
  int big = 0;
  for (const Entry& entry : after.Entries()) big += entry.value == "big" ? 1 : 0;
  return big > 1 ? absl::InvalidArgumentError("too big") : absl::OkStatus();
}

class RandomRun {
 public:
  RandomRun(uint64_t seed, std::map<std::string, int>* reached)
      : rng_(seed),
        reached_(*reached),
        policy_(
            Policy(seed % 4 == 0 ? Policy::FailClosedAfter(absl::Hours(1)) : Policy::FailStatic())
                .Validate(Check)),
        core_({.prefix = "/a/", .policy = &policy_, .store = &store_, .id = kMirrorId}) {
    core_.UseCache({}, {});
    for (int i = 0; i < 4; ++i) Store(KeyOf(i), "first");
    FullSync();
    Drain();
    FinishValidation();
  }

  void Step() {
    switch (rng_.Below(12)) {
      case 0:
      case 1:
        Write(AnyKey(), AnyValue());
        break;
      case 2:
        AdvanceTime(absl::Seconds(rng_.Below(4) == 0 ? 70 : 1));
        break;
      case 3:
        core_.OnFreshnessProof(revision_, 0,
                               {.extra = absl::ZeroDuration(), .proof = Proof::kProven});
        break;
      case 4:
        CheckIn();
        break;
      case 5:
        if (rng_.Below(3) == 0) core_.MarkBad("errors");
        break;
      case 6:
        RareEvent();
        break;
      default:
        FinishValidation();
    }
    Drain();
  }

  // Once the data is corrected, the mirror serves the store's data.
  void Finish() {
    core_.OnOwnOverride({});
    for (int i = 0; i < 4; ++i) Write(KeyOf(i), "last");
    for (int i = 0; i < 4; ++i) {
      AdvanceTime(absl::Hours(1));
      Drain();
      FinishValidation();
    }
    EXPECT_EQ(store_.info().revision, revision_);
    EXPECT_FALSE(store_.info().superseded);
    for (const Entry& entry : store_.Current().Entries()) EXPECT_EQ(entry.value, "last");
  }

 private:
  static std::string KeyOf(uint64_t number) { return "/a/" + std::to_string(number); }
  std::string AnyKey() { return KeyOf(rng_.Below(4)); }
  std::string AnyValue() { return rng_.Below(3) == 0 ? "big" : std::to_string(rng_.Below(4)); }

  const mvccpb::KeyValue& Store(const std::string& key, const std::string& value) {
    mvccpb::KeyValue& record = records_[key];
    record.set_key(key);
    record.set_value(value);
    record.set_mod_revision(static_cast<int64_t>(++revision_));
    return record;
  }

  void Write(const std::string& key, const std::string& value) {
    etcdserverpb::WatchResponse response;
    *response.add_events()->mutable_kv() = Store(key, value);
    core_.Apply(response);
    core_.Review();
  }

  void FullSync() {
    v1::LoadHead head;
    head.set_revision(revision_);
    head.set_incarnation(kIncarnation);
    RecordBatch batch;
    for (const auto& [key, record] : records_) batch.Add(ToView(record));
    core_.OnSnapshot(head, std::move(batch));
  }

  void AdvanceTime(absl::Duration time) {
    now_ += time;
    core_.SetEnvironment({.now = now_});
    core_.Tick();
  }

  void CheckIn() {
    v1::CheckInResponse response;
    response.set_incarnation(kIncarnation);
    response.set_revision(static_cast<int64_t>(revision_));
    response.set_valid_ms(60'000);
    if (rng_.Below(3) != 0) {
      v1::CheckInResponse::Offer* const offer = response.add_offers();
      offer->set_mirror(kMirrorId);
      if (core_.head().trial == nullptr) ++rollouts_;
      offer->set_rollout(rollouts_);
      offer->set_base_revision(static_cast<int64_t>(revision_));
      offer->add_changes()->set_key(AnyKey());
      offer->mutable_changes(0)->set_value(AnyValue());
    }
    core_.OnCheckInResponse(response, now_);
  }

  void RareEvent() {
    switch (rng_.Below(8)) {
      case 0:
        return FullSync();
      case 1:
        return core_.MarkGood(revision_);
      case 2:
        return core_.MarkAccepted(revision_);
      case 3:
        return core_.OnNewParser();
      case 4:
        return core_.OnOwnOverride({.present = true,
                                    .put = {{.key = AnyKey(), .value = AnyValue()}},
                                    .deleted = {},
                                    .note = ""});
      default:
        return core_.OnOwnOverride({});
    }
  }

  void FinishValidation() {
    const std::optional<effect::Validate> request = std::exchange(validating_, std::nullopt);
    if (!request.has_value()) return;
    absl::Status status = request->runs_validators ? Check({}, request->shown) : absl::OkStatus();
    if (request->without_trial.has_value()) status.Update(Check({}, *request->without_trial));
    if (has_published_ && rng_.Below(20) == 0 && now_ < absl::Hours(1))
      status = absl::DeadlineExceededError("too slow");
    core_.OnVerdict(status);
    Drain();
  }

  void Drain() {
    core_.CheckInvariants();
    while (const std::optional<Effect> effect = core_.TakeEffect())
      std::visit([this](const auto& one) { OnEffect(one); }, *effect);
    if (const std::optional<MirrorCore::CacheFile> file = core_.TakeCacheFile()) {
      // Neither a trial nor an override reaches the disk.
      file->update.scan([](const EntryView& entry) {
        EXPECT_EQ(entry.version, 0U) << entry.key;
        EXPECT_NE(entry.mod_revision, 0U) << entry.key;
        return true;
      });
      core_.OnWritten(file->build, file->update.info.revision);
    }
  }

  void OnEffect(const effect::Validate& request) {
    EXPECT_FALSE(validating_.has_value()) << "I1";
    validating_ = request;
    // Only a trial's records have a version here.
    for (const Entry& entry : request.records.Entries())
      EXPECT_TRUE(entry.version == 0 || has_rollout_record_ || core_.head().trial == nullptr);
  }
  void OnEffect(const effect::BeginTrial& /*trial*/) { has_rollout_record_ = true; }
  void OnEffect(const effect::EndTrial& /*trial*/) { has_rollout_record_ = false; }
  void OnEffect(const effect::RecordProbation& record) { probation_ = record.trial; }
  void OnEffect(const effect::AppendToLog& append) { logged_ = append.update.digest; }
  void OnEffect(const effect::Publish& publish) {
    EXPECT_TRUE(Check({}, publish.records).ok()) << "I4";
    for (const Suspect& blamed : probation_.changes)
      EXPECT_TRUE(ContentOf(publish.records, blamed.key) == blamed.content) << "I5";
    const protocol::RecordDigest digest =
        StoreRecords{publish.records, publish.info.hidden}.Digest();
    if (!std::exchange(has_published_, true)) logged_ = digest;
    if (core_.KeepsRevocations()) {
      EXPECT_TRUE(digest == logged_) << "I5";
    }
    EXPECT_GE(publish.info.revision, store_.info().revision) << "I6";
    if (publish.info.trial != nullptr) ++reached_["trial"];
    if (publish.info.layer != nullptr) ++reached_["override"];
    if (publish.info.withdrawn != nullptr) ++reached_["withdrawal"];
    store_.Publish(publish.records, publish.info);
  }
  template <class Other>
  void OnEffect(const Other& /*effect*/) {}

  base::Rng rng_;
  std::map<std::string, int>& reached_;
  const Policy policy_;
  VersionStore store_;
  MirrorCore core_;
  absl::Duration now_;

  std::map<std::string, mvccpb::KeyValue> records_;
  uint64_t revision_ = 1;
  int64_t rollouts_ = 0;

  std::optional<effect::Validate> validating_;
  bool has_published_ = false;
  bool has_rollout_record_ = false;
  Trial probation_;
  protocol::RecordDigest logged_;
};

TEST(MirrorCore, KeepsItsInvariantsUnderRandomEvents) {
  std::map<std::string, int> reached;
  for (uint64_t seed = 1; seed <= kSeeds && !HasFailure(); ++seed) {
    SCOPED_TRACE(testing::Message() << "seed " << seed);
    RandomRun run(seed, &reached);
    for (int i = 0; i < kEvents && !HasFailure(); ++i) run.Step();
    run.Finish();
  }
  for (const char* state : {"trial", "override", "withdrawal"}) {
    EXPECT_GT(reached[state], 0) << state;
  }
}

}  // namespace
}  // namespace holdfast::internal
