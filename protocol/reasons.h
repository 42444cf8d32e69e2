// The reasons for a refusal on which another program acts.
//
// A reason travels as a fixed phrase in the error's message, as etcd's reasons do. The status code
// and the message are all that a write session stores, that an agent or a proxy passes on, and that
// earlier releases send. So a phrase can never change, while the words around it can. Put it into a
// message with PhraseOf, and test for it with HasReason.
#pragma once

#include <string_view>

namespace holdfast::protocol {

enum class Reason {
  kPrefixLimit,
  kPrefixGuard,
  kSchema,
  kStagedPrefix,
  kResponseTooLarge,
  kDeletionTooLarge,
  kResponseMemoryFull,
  kResponseTooOld,
  kPermissionsTooOld,
  kLoginTooNew,
  kNotSent,  // An agent has reached no member.
  // A mirror reports these two about its guards, and a member of 1.0.0 acts on them.
  kMassDeletion,
  kSuddenGrowth,
  kCheckFailsAnyway,  // A check program has also rejected the data without the change.
  kMemberPaused,
  // One member refuses another. The second follows the first if a restore or a forced recovery has
  // replaced the refused member's whole store.
  kMemberRemoved,
  kRemovedWithItsStore,
};

constexpr std::string_view PhraseOf(Reason reason) {
  switch (reason) {
    case Reason::kPrefixLimit:
      return "holdfast: prefix limit: ";
    case Reason::kPrefixGuard:
      return "holdfast: prefix guard: ";
    case Reason::kSchema:
      return "holdfast: schema: ";
    case Reason::kStagedPrefix:
      return " is staged, ";
    case Reason::kResponseTooLarge:
      return "holdfast: the answer is larger than ";
    case Reason::kDeletionTooLarge:
      return "holdfast: the deleted records are larger than ";
    case Reason::kResponseMemoryFull:
      return "holdfast: large responses in flight ";
    case Reason::kResponseTooOld:
      return "holdfast: answer would be ";
    case Reason::kPermissionsTooOld:
      return "holdfast: RIGHTS_TOO_OLD";
    case Reason::kLoginTooNew:
      return "holdfast: this login is newer ";
    case Reason::kNotSent:
      return "holdfast: not sent: ";
    case Reason::kMassDeletion:
      return "it deletes ";
    case Reason::kSuddenGrowth:
      return "it grows the data ";
    case Reason::kCheckFailsAnyway:
      return "the committed data fails the check too; ";
    case Reason::kMemberPaused:
      return "holdfast: this member has paused";
    case Reason::kMemberRemoved:
      return "this member was removed from the cluster";
    case Reason::kRemovedWithItsStore:
      return " by --force-new-cluster";
  }
  return {};
}

// A phrase begins its message, unless it begins with a space and so follows a name.
constexpr bool HasReason(std::string_view message, Reason reason) {
  const std::string_view phrase = PhraseOf(reason);
  return phrase.starts_with(' ') ? message.find(phrase) != std::string_view::npos
                                 : message.starts_with(phrase);
}

// As HasReason, for an error of the client library, which quotes each endpoint's message.
constexpr bool QuotesReason(std::string_view message, Reason reason) {
  return message.find(PhraseOf(reason)) != std::string_view::npos;
}

}  // namespace holdfast::protocol
