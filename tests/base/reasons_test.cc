// Tests that the reasons in the messages of released programs are still recognized.
#include "protocol/reasons.h"

#include <gtest/gtest.h>

#include <map>
#include <string_view>

namespace holdfast::protocol {
namespace {

TEST(Reasons, EachReleasedMessageHasExactlyItsOwn) {
  using enum Reason;
  const std::map<Reason, std::string_view> messages = {
      {kPrefixLimit, "holdfast: prefix limit: /a/ would have 11 keys"},
      {kPrefixGuard, "holdfast: prefix guard: this write deletes 9 of 10 keys"},
      {kSchema, "holdfast: schema: '/a' must exist, so it cannot be deleted"},
      {kStagedPrefix, "holdfast: /config/ is staged, so it changes by rollout"},
      {kResponseTooLarge, "holdfast: the answer is larger than 100 bytes: page through the range"},
      {kDeletionTooLarge, "holdfast: the deleted records are larger than 100 bytes"},
      {kResponseMemoryFull, "holdfast: large responses in flight are using all 100 bytes"},
      {kResponseTooOld, "holdfast: answer would be 900 ms old, older than"},
      {kPermissionsTooOld, "holdfast: RIGHTS_TOO_OLD: this member's are older"},
      {kLoginTooNew, "holdfast: this login is newer than this member's data"},
      {kMemberRemoved, "this member was removed from the cluster, says member 2"},
      {kNotSent, "holdfast: not sent: no member is reachable"},
      {kMassDeletion, "it deletes 9 of 10 keys (limit 50 %)"},
      {kSuddenGrowth, "it grows the data from 10 to 9000 bytes (limit 2 times)"},
      {kCheckFailsAnyway, "the committed data fails the check too; the check exited with code 1"}};
  for (const auto& [expected, message] : messages) {
    for (const auto& [reason, unused] : messages)
      EXPECT_EQ(HasReason(message, reason), reason == expected) << message;
  }
}

TEST(Reasons, AValidatorsOwnWordsAreNoReason) {
  EXPECT_FALSE(HasReason("rejected: it deletes the default route", Reason::kMassDeletion));
}

}  // namespace
}  // namespace holdfast::protocol
