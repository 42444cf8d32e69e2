// Lists the features that an older holdfastd does not support. Each needs a minimum cluster
// version, a number that determines which commands the Raft log may contain. Features::Require
// raises the cluster version once the members have agreed (Auth G1). A test compares this table
// with the one in docs/run/upgrade.md.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <string_view>

namespace holdfast::server {

// Which members must agree before a feature is enabled. In both cases, a member that responds and
// does not support the feature prevents it.
enum class Consent : uint8_t { kAll, kMajority };

struct Feature {
  // Where the cluster records that it has reached the feature's cluster version.
  enum class Record : uint8_t {
    kWithUsers,    // In the tables of users and roles, and in member.json (Auth G4).
    kStoreFormat,  // The store's format implies it.
    kNowhere,      // The feature leaves nothing in the store, so the members are asked at each use.
  };

  // The lowest cluster version at which the feature may be used.
  uint32_t cluster_version = 0;
  // The cluster version that the feature's first use sets. It may enable later features too.
  uint32_t raises_to = cluster_version;
  Record record = Record::kWithUsers;
  int store_format = 0;  // 0 if the feature needs no particular format.
  Consent consent = Consent::kAll;
  std::string_view release = {};  // The first release that supports the feature.
  // The start of the error message while the members have not agreed. Instructions for the operator
  // are appended to it.
  std::string_view message = {};
};

// Users and roles.
inline constexpr Feature kUsers = {
    .cluster_version = 1,
    .raises_to = 3,
    .release = "0.7.0",
    .message =
        "holdfast: before the first use of users and roles, every member must confirm that its "
        "holdfastd supports them; nothing was changed"};
// Rotation of token signing keys, and revocation of tokens.
inline constexpr Feature kTokenMaintenance = {
    .cluster_version = 2,
    .raises_to = 3,
    .release = "0.9.0",
    .message =
        "holdfast: before the first use of rollbacks without root, rotate-key, end-tokens or "
        "recover, every member must confirm that its holdfastd supports them; nothing was changed"};
// Resetting root's password. A majority is enough, because an operator who has lost that password
// cannot remove a dead member.
inline constexpr Feature kRootRecovery = {.cluster_version = 2,
                                          .raises_to = 3,
                                          .consent = Consent::kMajority,
                                          .release = "0.9.0",
                                          .message = kTokenMaintenance.message};
// Marker keys, which record rollbacks and acceptances (operators' approvals of changes), in the
// transactions of any user (Changes M2).
inline constexpr Feature kUserMarkerKeys = {
    .cluster_version = 3,
    .release = "0.11.0",
    .message =
        "holdfast: before the first use of rollbacks without root, every member must confirm that "
        "its holdfastd supports them; nothing was changed"};
// Enabling auth with --root-password-file (Auth F1). An older member that was skipped would keep
// serving its keys to any client, so a majority is enough only if the cluster has never held a key.
inline constexpr Feature kAuthBootstrap = {
    .cluster_version = 3, .release = "0.11.0", .message = kUsers.message};
inline constexpr Feature kAuthBootstrapWithoutKeys = {.cluster_version = 3,
                                                      .consent = Consent::kMajority,
                                                      .release = "0.11.0",
                                                      .message = kUsers.message};
// Store format 3, which keeps the history of revisions in segment files.
inline constexpr Feature kSegments = {
    .cluster_version = 4,
    .record = Feature::Record::kStoreFormat,
    .store_format = 3,
    .release = "0.12.0",
    .message = "the store keeps format 2 until every member agrees to format 3"};
// The command that raises the store's revision number.
inline constexpr Feature kRevisionRaise = {
    .cluster_version = 5,
    .record = Feature::Record::kNowhere,
    .release = "0.13.0",
    .message =
        "holdfast: every member must confirm that it can raise the revision; nothing was changed"};
// Keys with an expiry time or metadata.
inline constexpr Feature kKeyAttributes = {
    .cluster_version = 6,
    .record = Feature::Record::kStoreFormat,
    .store_format = 4,
    .release = "0.13.0",
    .message =
        "holdfast: before the first key with an expiry or metadata, every member must confirm that "
        "its holdfastd supports them; nothing was changed"};
// Trying a change on some clients before it is committed.
inline constexpr Feature kStagedRollouts = {
    .cluster_version = 7,
    .release = "0.13.0",
    .message =
        "holdfast: before the first rule, every member must confirm that its holdfastd supports "
        "staged rollouts; nothing was changed"};

// Pushes, undos and rollbacks that pass the alarm NOSPACE. A member that is down must not block a
// revocation, so a majority is enough unless that member may have --store-format=2.
inline constexpr Feature kSpaceReserve = {
    .cluster_version = 8,
    .consent = Consent::kMajority,
    .release = "0.15.0",
    .message = "a full store takes pushes, undos and rollbacks only once its members support that"};
inline constexpr Feature kSpaceReserveInFormat2 = {
    .cluster_version = 8, .release = "0.15.0", .message = kSpaceReserve.message};

// Limits and guards on a prefix.
inline constexpr Feature kPrefixLimits = {
    .cluster_version = 9,
    .release = "0.15.0",
    .message =
        "holdfast: before the first limit on a prefix, every member must confirm that its "
        "holdfastd supports limits; nothing was changed"};
// A limit on the bytes per second that a prefix accepts.
inline constexpr Feature kByteRates = {
    .cluster_version = 10,
    .release = "1.0.0",
    .message =
        "holdfast: before the first rate in bytes, every member must confirm that its holdfastd "
        "supports such rates; nothing was changed"};

// All features, in the order of their cluster versions.
inline constexpr std::array kFeatures = {
    &kUsers,          &kTokenMaintenance, &kRootRecovery,
    &kUserMarkerKeys, &kAuthBootstrap,    &kAuthBootstrapWithoutKeys,
    &kSegments,       &kRevisionRaise,    &kKeyAttributes,
    &kStagedRollouts, &kSpaceReserve,     &kSpaceReserveInFormat2,
    &kPrefixLimits,   &kByteRates};
// The highest cluster version that this binary supports.
inline constexpr uint32_t kMaxClusterVersion = kFeatures.back()->cluster_version;

// Returns the highest cluster version that this member agrees to. With --store-format=2
// (`use_segments` is false), it is that of the last release without store format 3, so that a
// downgrade stays possible (Store V2).
constexpr uint32_t AllowedClusterVersion(bool use_segments) {
  return use_segments ? kMaxClusterVersion : kSegments.cluster_version - 1;
}

// Returns whether this binary knows `level`, a cluster version that is recorded with the users and
// roles.
constexpr bool IsKnownStoredVersion(uint32_t level) {
  return level == 0 || std::ranges::any_of(kFeatures, [level](const Feature* feature) {
           return feature->record == Feature::Record::kWithUsers &&
                  feature->cluster_version == level;
         });
}

}  // namespace holdfast::server
