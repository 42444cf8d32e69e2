// The guard that `holdfastctl accounts` gives to a prefix of accounts, and that `doctor` recommends
// (Accounts U4).
#pragma once

namespace holdfast::protocol {

// One write may delete this share of the keys, unless it is accepted.
inline constexpr int kAccountsDeletePercent = 30;

}  // namespace holdfast::protocol
