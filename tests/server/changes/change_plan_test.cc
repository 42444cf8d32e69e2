// Tests what the random model in change_model_test.cc does not cover: errors, races, permissions,
// marker keys and limits.
#include <string>
#include <vector>

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "server/apply/cluster_version.h"
#include "server/apply/marker_keys.h"
#include "server/changes/differences.h"
#include "server/changes/history_list.h"
#include "tests/server/changes/change_world.h"

namespace holdfast::server {
namespace {

using absl::StatusCode;
using testing::Contents;
using ::testing::ElementsAre;
using testing::Parse;

void ExpectRefused(const absl::Status& status, StatusCode code, const std::string& text) {
  EXPECT_EQ(status.code(), code) << status;
  EXPECT_THAT(std::string(status.message()), ::testing::HasSubstr(text));
}

class ChangePlans : public ::testing::Test, protected testing::ChangeWorld {
 protected:
  using ChangeWorld::Run;

  void ExpectNothingDone(const std::string& request, StatusCode code, const std::string& text) {
    const int64_t before = revision();
    ExpectRefused(Restore(request).status(), code, text);
    EXPECT_EQ(revision(), before);
  }
  ChangePlan Planned(const std::string& request) {
    v1::RestoreResponse response;
    return Plan(Parse<v1::RestoreRequest>(request), &response).value();
  }
  // Returns each acceptance as "prefix first..last", newest first.
  std::vector<std::string> Accepted() const {
    std::vector<std::string> all;
    const auto markers = ReadApprovals(*view());
    for (const ApprovalMarker& marker : markers.value()) {
      const v1::Acceptance& one = marker.approval;
      all.push_back(
          fmt::format("{} {}..{}", one.prefix(), one.first_revision(), one.last_revision()));
    }
    return all;
  }
  std::vector<RollbackMarker> RollbackMarkers() const {
    return ReadRollbackMarkers(*view(), kIncarnation).value();
  }
  // Writes three keys in revision 2, and limits each batch to one key.
  void PutThree() {
    Run("txn { success { request_put { key: 'a/1' } } success { request_put { key: 'a/2' } } "
        "success { request_put { key: 'a/3' } } }");
    limits.batch_keys = 1;
  }
};

TEST_F(ChangePlans, UnreadableRevisionsAreRejectedWithAnExplanation) {
  for (const char* value : {"1", "2", "3"}) Put("a/k", value);
  Run("compaction { revision: 3 }");
  ExpectNothingDone("to { revision: 2 }", StatusCode::kOutOfRange,
                    "revision 2 has been compacted: the oldest available revision is 3");
  ExpectNothingDone("to { revision: 5 }", StatusCode::kOutOfRange,
                    "in the future: the newest is 4");
  ExpectNothingDone("to { revision: 0 }", StatusCode::kOutOfRange, "revision 0 does not exist");
  ExpectNothingDone("undo: 3", StatusCode::kOutOfRange, "the oldest revision in the history");
  ExpectNothingDone("undo: -9223372036854775808", StatusCode::kOutOfRange, "does not exist");
  EXPECT_EQ(Restore("to { revision: 3 }").value().revision(), 5);
  EXPECT_EQ(contents().at("a/k").first, "2");
}

TEST_F(ChangePlans, RequestsThatMakeNoSenseAreRejected) {
  for (const std::string& request : std::vector<std::string>{
           "", "to {}", "resume: false", "undo: 1 one_key: true", "undo: 1 limit: 10001",
           "undo: 1 why: '" + std::string(257, 'x') + "'",
           "undo: 1 prefix: '" + std::string(kChangePrefixBytesMax + 1, 'x') + "'"}) {
    ExpectNothingDone(request, StatusCode::kInvalidArgument, "holdfast: ");
  }
  ExpectRefused(History(Parse<v1::HistoryRequest>("limit: 1001")).status(),
                StatusCode::kInvalidArgument, "from 0 to 1000");
}

TEST_F(ChangePlans, AChangeAfterThePreviewIsReportedWithItsAuthor) {
  EnableAuth(kNewestClusterVersion);
  user = "root";
  Put("a/k", "good");
  Put("a/k", "bad");
  user = "a";
  Put("a/\x1b[2J", "new");
  ExpectNothingDone("prefix: 'a/' to { revision: 2 } seen_revision: 3", StatusCode::kAborted,
                    "'a/\\x1b[2J' was changed at revision 4 by a, after the preview");
}

TEST_F(ChangePlans, AWriteBetweenPlanAndApplyFailsAPreviewedPlan) {
  Put("a/k", "good");
  Put("a/k", "bad");
  const ChangePlan preview = Planned("to { revision: 2 } seen_revision: 3");
  const ChangePlan undo = Planned("undo: 3");
  Put("a/k", "mended by hand");
  EXPECT_FALSE(Write(preview).value());
  EXPECT_FALSE(Write(undo).value());
  EXPECT_EQ(revision(), 4);
}

TEST_F(ChangePlans, ARollbackWithoutPreviewIgnoresNewWritesButNotLeases) {
  Run("lease_grant { id: 5 ttl_s: 60 }");
  Put("a/k", "good");
  Put("a/k", "bad");
  const ChangePlan blind = Planned("to { revision: 2 }");
  Put("a/k", "worse");
  EXPECT_TRUE(Write(blind).value());
  EXPECT_EQ(contents().at("a/k").first, "good");
  Put("a/k", "registered", 5);
  EXPECT_FALSE(Write(blind).value());
  EXPECT_EQ(Restore("to { revision: 2 }").value().tally().leased(), 1);
}

TEST_F(ChangePlans, AnUndoNamesWhatWasChangedSince) {
  Put("a/k", "1");
  Put("a/k", "2");
  Put("a/k", "3");
  ExpectNothingDone("undo: 3", StatusCode::kFailedPrecondition, "'a/k' was changed at revision 4");
  const v1::RestoreResponse preview = Restore("undo: 3 dry_run: true").value();
  EXPECT_EQ(preview.changed_since(), 1);
  EXPECT_EQ(preview.conflicts(0).revision(), 4);
  EXPECT_TRUE(Restore("undo: 4").ok());
  EXPECT_TRUE(Restore("undo: 3").ok());
  EXPECT_EQ(contents().at("a/k").first, "1");
  EXPECT_EQ(Restore("undo: 3").value().revision(), 0);  // As in a retry after an unknown outcome.
}

TEST_F(ChangePlans, AnAcceptApprovesItsPrefixAndARollbackOnlyItself) {
  Put("a/x/1", "1");
  Put("a/x/1", "2");
  ASSERT_TRUE(Restore("undo: 3").ok());
  ASSERT_TRUE(Restore("prefix: 'a/' to { revision: 3 }").ok());
  ASSERT_TRUE(Accept("b/").ok());
  EXPECT_THAT(Accepted(), ElementsAre("b/ 0..6", "a/x/1 5..5", "a/x/1 4..4"));
  // A rollback never reverts marker keys.
  ASSERT_TRUE(Restore("to { revision: 1 }").ok());
  EXPECT_EQ(Accepted().size(), 4);
}

TEST_F(ChangePlans, AcceptsAndAbandonsAppearInTheHistoryOfTheirPrefix) {
  PutThree();
  ASSERT_TRUE(Accept("a/").ok());
  ASSERT_TRUE(Accept("b/").ok());
  ASSERT_TRUE(Restore("prefix: 'a/' to { revision: 1 } in_parts: true").ok());
  ASSERT_TRUE(Abandon("a/").ok());
  ASSERT_TRUE(Restore("prefix: 'a/' to { revision: 2 }").ok());
  const auto listed = [this](const std::string& request) {
    const v1::HistoryResponse history = History(Parse<v1::HistoryRequest>(request)).value();
    std::string all;
    for (const v1::Revision& one : history.revisions()) {
      all += fmt::format("{} {} {}; ", one.revision(), one.count(), one.keys(0).key());
    }
    return history.more() ? all + "more" : all;
  };
  EXPECT_EQ(listed("prefix: 'a/'"),
            "7 1 a/1; 6 1 holdfast/repair/a/; 5 1 a/1; 3 1 holdfast/accepted/a/; 2 3 a/1; ");
  EXPECT_EQ(listed("prefix: 'a/' before: 6 limit: 2"), "5 1 a/1; 3 1 holdfast/accepted/a/; more");
}

TEST_F(ChangePlans, TheOldestApprovalsAreDroppedAndInvalidOnesIgnored) {
  Put(AcceptedKey("junk"), "not json");
  Put(AcceptedKey("mine/"), R"({"prefix": "", "incarnation": "77"})");
  for (size_t i = 0; i < kApprovalMarkersMax + 3; ++i) ASSERT_TRUE(Accept(std::to_string(i)).ok());
  const std::vector<std::string> all = Accepted();
  ASSERT_EQ(all.size(), kApprovalMarkersMax);
  EXPECT_EQ(all.back(), "3 0..7");
}

TEST_F(ChangePlans, BatchesNeedConsentAndApproveNoWriteBetweenThem) {
  PutThree();
  ExpectNothingDone("undo: 2", StatusCode::kFailedPrecondition, "this takes 3 revisions");
  ASSERT_EQ(Restore("undo: 2 in_parts: true why: 'typo'").value().unfinished().prefix(), "a/");
  EXPECT_EQ(RollbackMarkers().at(0).rollback.next_key(), "a/2");
  // If two callers resume at the same time, only one of them writes.
  const ChangePlan second = Planned("prefix: 'a/' resume: true");
  EXPECT_TRUE(Write(second).value());
  EXPECT_FALSE(Write(second).value());
  Put("a/1", "pushed again");
  EXPECT_FALSE(Restore("prefix: 'a/' resume: true").value().has_unfinished());
  EXPECT_THAT(Accepted(), ElementsAre("a/3 6..6", "a/ 4..4", "a/ 3..3"));
  const command::v1::Note note = History({}).value().revisions(0).note();
  EXPECT_EQ(fmt::format("{} {}", note.why(), note.revision()), "typo 2");
  ExpectNothingDone("prefix: 'a/' resume: true", StatusCode::kFailedPrecondition,
                    "no unfinished rollback of");
}

TEST_F(ChangePlans, EachKeyOfKubernetesGetsARevisionOfItsOwn) {
  for (const char* key : {"/a/1", "/a/2", "/registry/1", "/registry/2", "/registry/3", "/z"}) {
    Put(key, "v");
  }
  const Contents before = contents();
  const int64_t deleted = Run("delete_range { key: '/' range_end: '0' }");
  ASSERT_TRUE(Accept("/kept").ok());
  const auto parts = [&](const std::string& options) {
    return Restore(fmt::format("undo: {} dry_run: true {}", deleted, options)).value().parts();
  };
  EXPECT_EQ(parts("in_parts: true"), 5);
  EXPECT_EQ(parts("in_parts: true grouping: KEY_BY_KEY"), 6);
  EXPECT_EQ(parts("in_parts: true grouping: KEYS_TOGETHER"), 1);
  EXPECT_EQ(parts(""), 1);
  ExpectNothingDone(fmt::format("undo: {} grouping: KEY_BY_KEY", deleted),
                    StatusCode::kFailedPrecondition, "set in_parts");

  std::vector<int64_t> sizes;
  auto done = Restore(fmt::format("undo: {} in_parts: true", deleted)).value();
  for (; done.has_unfinished(); done = Restore("prefix: '/' resume: true").value()) {
    sizes.push_back(done.tally().added());
  }
  EXPECT_THAT(sizes, ElementsAre(2, 1, 1, 1));
  EXPECT_EQ(contents(), before);
  EXPECT_EQ(Accepted().size(), 3);
  EXPECT_TRUE(RollbackMarkers().empty());
}

TEST_F(ChangePlans, ARetriedFirstCallResumesAndLeavesNoMarker) {
  for (const char* request : {"undo: 2", "prefix: 'a/' to { revision: 1 }"}) {
    PutThree();
    const int64_t first = revision() + 1;
    for (int part = 0; part < 3; ++part) {
      const auto done = Restore(fmt::format("{} in_parts: true force: true", request));
      EXPECT_EQ(done.value().first_revision(), first);
      EXPECT_EQ(RollbackMarkers().size(), part < 2 ? 1 : 0);
    }
  }
}

TEST_F(ChangePlans, ACallerDoesNotResumeARollbackThatReplacedItsOwn) {
  PutThree();
  Run("txn { success { request_put { key: 'a/4' } } success { request_put { key: 'a/5' } } }");
  const ChangePlan at_once = Planned("undo: 2 in_parts: true");
  Put("elsewhere", "");
  ASSERT_TRUE(Restore("prefix: 'a/' to { revision: 2 } in_parts: true").ok());
  EXPECT_FALSE(Write(at_once).value());
  ASSERT_TRUE(Restore("prefix: 'a/' to { revision: 1 } in_parts: true").ok());
  ExpectNothingDone("prefix: 'a/' resume: true resume_to: 2", StatusCode::kAborted,
                    "to revision 1, replaced this one at revision 6");
}

TEST_F(ChangePlans, VeryLongKeysKeepTheMarkerSmall) {
  for (const char* end : {"1", "2", "3"}) Put(std::string(100'000, 'k') + end, "");
  limits.batch_keys = 1;
  ASSERT_TRUE(Restore("to { revision: 1 } in_parts: true").ok());
  EXPECT_EQ(RollbackMarkers().at(0).rollback.next_key().size(), kChangePrefixBytesMax);
  EXPECT_TRUE(Restore("resume: true").value().has_unfinished());
  EXPECT_FALSE(Restore("resume: true").value().has_unfinished());
  EXPECT_TRUE(contents().empty());
}

TEST_F(ChangePlans, TheByteLimitEndsABatchAndALargerValueGetsItsOwn) {
  for (const char* key : {"a/1", "a/2", "a/3"}) Put(key, std::string(400, 'v'));
  Put("a/4", std::string(2000, 'v'));
  Run("delete_range { key: 'a/' range_end: 'a0' }");
  limits.batch_bytes = 1000;
  EXPECT_EQ(Restore("undo: 6 dry_run: true").value().parts(), 3);
}

TEST_F(ChangePlans, ARollbackToACompactedRevisionCannotBeResumed) {
  PutThree();
  ASSERT_TRUE(Restore("prefix: 'a/' to { revision: 1 } in_parts: true").ok());
  EXPECT_FALSE(RollbackMarkers().at(0).rollback.lost());
  EXPECT_TRUE(ReadRollbackMarkers(*view(), kIncarnation + 1).value().at(0).rollback.lost());
  ExpectNothingDone("undo: 2 in_parts: true", StatusCode::kFailedPrecondition, "is unfinished");
  Run("compaction { revision: 3 }");
  ExpectNothingDone("prefix: 'a/' resume: true", StatusCode::kOutOfRange, "cannot be finished");
  ASSERT_TRUE(Abandon("a/").ok());
  EXPECT_TRUE(RollbackMarkers().empty());
  EXPECT_EQ(contents().size(), 2);
}

TEST_F(ChangePlans, ACompleteRollbackReplacesAnUnfinishedOne) {
  PutThree();
  ASSERT_TRUE(Restore("prefix: 'a/' to { revision: 1 } in_parts: true").ok());
  EXPECT_EQ(Restore("prefix: 'a/' to { revision: 3 } dry_run: true").value().parts(), 1);
  ASSERT_TRUE(Restore("prefix: 'a/' to { revision: 2 }").ok());
  EXPECT_TRUE(RollbackMarkers().empty());
  EXPECT_EQ(contents().size(), 3);
}

TEST_F(ChangePlans, AUserOfOnePrefixChangesAndLearnsNothingElsewhere) {
  EnableAuth(kNewestClusterVersion);
  user = "root";
  Run("txn { success { request_put { key: 'a/k' } } success { request_put { key: 'b/secret' } } }");
  Put("b/secret", "later");
  user = "a";
  for (const char* request :
       {"undo: 2", "undo: 2 dry_run: true", "prefix: 'b/t' undo: 2", "to { revision: 1 }",
        "prefix: 'b/' resume: true", "prefix: 'a' to { revision: 1 }"}) {
    ExpectNothingDone(request, StatusCode::kPermissionDenied, "permission denied");
  }
  EXPECT_TRUE(absl::IsPermissionDenied(Accept("b/")));
  EXPECT_TRUE(absl::IsPermissionDenied(Abandon("b/")));
  for (const char* request : {"undo: 3", "to { revision: 3 }"}) {
    const auto preview = Restore(fmt::format("prefix: 'a/' dry_run: true {}", request));
    EXPECT_EQ(preview.value().to_note().user(), "");
  }
  EXPECT_EQ(Restore("prefix: 'a/' undo: 2").value().to_note().user(), "root");
  EXPECT_EQ(History({}).value().revisions(0).note().user(), "a");
  EXPECT_FALSE(contents().contains("a/k"));
}

TEST_F(ChangePlans, PermissionsAreCheckedAtApply) {
  EnableAuth(kNewestClusterVersion);
  user = "a";
  Put("a/k", "1");
  const ChangePlan plan = Planned("undo: 2");
  RunAuth("kind: REVOKE_ROLE user: 'a' role: 'a'");
  EXPECT_TRUE(absl::IsPermissionDenied(Write(plan).status()));
}

TEST_F(ChangePlans, MarkersNeedPermissionInOldClusterVersionsAndPlainWrites) {
  EnableAuth(2);
  user = "a";
  EXPECT_TRUE(absl::IsPermissionDenied(Accept("a/")));
  RunAuth("kind: RAISE_LEVEL level: 3");
  EXPECT_TRUE(Accept("a/").ok());
  const auto own = Parse<command::v1::Command>("put { key: 'holdfast/accepted/b/' }");
  EXPECT_TRUE(absl::IsPermissionDenied(Apply(own).status));
}

TEST_F(ChangePlans, LargeValuesEndAPageAndAreTruncatedOnRequest) {
  for (int i = 0; i < 10; ++i) Put(fmt::format("a/{}", i), std::string(size_t{1} << 20, 'v'));
  const v1::DiffResponse whole = Diff(Parse<v1::DiffRequest>("from { revision: 1 }")).value();
  EXPECT_EQ(whole.next_key(), "a/8");
  EXPECT_EQ(whole.tally().added(), 10);
  const v1::DiffResponse cut =
      Diff(Parse<v1::DiffRequest>("from { revision: 1 } max_value_bytes: 2")).value();
  EXPECT_EQ(testing::Text(cut.differences(9).after()),
            R"(value: "vv" size: 1048576 mod_revision: 11)");
}

TEST_F(ChangePlans, ASearchIsCancelledWhenItsCallerHasLeft) {
  for (int i = 0; i < 300; ++i) Put("a/k", std::to_string(i));
  const auto seen = view();
  HistorySearch search(seen.get(), [] { return false; });
  v1::HistoryResponse response;
  EXPECT_TRUE(
      absl::IsCancelled(ListHistory(&search, Parse<v1::HistoryRequest>("limit: 1000"), &response)));
}

}  // namespace
}  // namespace holdfast::server
