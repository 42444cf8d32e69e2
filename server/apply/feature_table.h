// The features that an older holdfastd cannot follow. Each needs a cluster version, or "level",
// which says what the log may hold. Features::Require raises it once the members have agreed (Auth
// G1). A test compares this table with the one in docs/run/upgrade.md.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <string_view>

namespace holdfast::server {

// Who has to agree. A member that responds, and does not support the feature, always prevents it.
enum class Consent : uint8_t { kAll, kMajority };

struct Feature {
  // Where the cluster records that it has the level.
  enum class Record : uint8_t {
    kWithUsers,    // In the tables of users and roles, and in member.json (Auth G4).
    kStoreFormat,  // The store's format implies it.
    kNowhere,      // It leaves nothing in the store, so the members are asked at each use.
  };

  uint32_t level = 0;
  // The level that its first use sets, which may bring later features along.
  uint32_t raises_to = level;
  Record record = Record::kWithUsers;
  int store_format = 0;  // 0: it needs no particular one.
  Consent consent = Consent::kAll;
  std::string_view release = {};  // The first that supports it.
  // Begins the error while members have not agreed. What the operator has to do follows.
  std::string_view message = {};
};

inline constexpr Feature kUsers = {
    .level = 1,
    .raises_to = 3,
    .release = "0.7.0",
    .message =
        "holdfast: before the first use of users and roles, every member must confirm that its "
        "holdfastd supports them; nothing was changed"};
// Signing keys that rotate, and ending tokens.
inline constexpr Feature kTokenUpkeep = {
    .level = 2,
    .raises_to = 3,
    .release = "0.9.0",
    .message =
        "holdfast: before the first use of rollbacks without root, rotate-key, end-tokens or "
        "recover, every member must confirm that its holdfastd supports them; nothing was changed"};
// Whoever has lost root's password cannot remove a dead member.
inline constexpr Feature kRootRecovery = {.level = 2,
                                          .raises_to = 3,
                                          .consent = Consent::kMajority,
                                          .release = "0.9.0",
                                          .message = kTokenUpkeep.message};
// Marker keys in the transactions of any user (Changes M2).
inline constexpr Feature kUserMarks = {
    .level = 3,
    .release = "0.11.0",
    .message =
        "holdfast: before the first use of rollbacks without root, every member must confirm that "
        "its holdfastd supports them; nothing was changed"};
// --root-password-file (Auth F1). An older member that was passed over would go on showing its keys
// to anybody, so a majority is enough only while there have been no keys.
inline constexpr Feature kAuthBootstrap = {
    .level = 3, .release = "0.11.0", .message = kUsers.message};
inline constexpr Feature kAuthBootstrapWithoutKeys = {
    .level = 3, .consent = Consent::kMajority, .release = "0.11.0", .message = kUsers.message};
inline constexpr Feature kSegments = {
    .level = 4,
    .record = Feature::Record::kStoreFormat,
    .store_format = 3,
    .release = "0.12.0",
    .message = "the store keeps format 2 until every member agrees to format 3"};
inline constexpr Feature kRevisionRaise = {
    .level = 5,
    .record = Feature::Record::kNowhere,
    .release = "0.13.0",
    .message =
        "holdfast: every member must confirm that it can raise the revision; nothing was changed"};
inline constexpr Feature kKeyAttributes = {
    .level = 6,
    .record = Feature::Record::kStoreFormat,
    .store_format = 4,
    .release = "0.13.0",
    .message =
        "holdfast: before the first key with an expiry or metadata, every member must confirm that "
        "its holdfastd supports them; nothing was changed"};
inline constexpr Feature kStagedRollouts = {
    .level = 7,
    .release = "0.13.0",
    .message =
        "holdfast: before the first rule, every member must confirm that its holdfastd supports "
        "staged rollouts; nothing was changed"};

// In the order of their levels.
inline constexpr std::array kFeatures = {&kUsers,         &kTokenUpkeep,
                                         &kRootRecovery,  &kUserMarks,
                                         &kAuthBootstrap, &kAuthBootstrapWithoutKeys,
                                         &kSegments,      &kRevisionRaise,
                                         &kKeyAttributes, &kStagedRollouts};
inline constexpr uint32_t kProgramLevel = kFeatures.back()->level;

// The highest level that a member lets the cluster rise to. With --store-format=2 it is that of the
// last release without store format 3, so that a downgrade stays possible (Store V2).
constexpr uint32_t AgreedLevel(bool use_segments) {
  return use_segments ? kProgramLevel : kSegments.level - 1;
}

// Whether this program knows a level that is recorded with users and roles.
constexpr bool KnowsStoredLevel(uint32_t level) {
  return level == 0 || std::ranges::any_of(kFeatures, [level](const Feature* feature) {
           return feature->record == Feature::Record::kWithUsers && feature->level == level;
         });
}

}  // namespace holdfast::server
