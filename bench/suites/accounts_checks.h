// One turn of timing the checks of holdfast::Accounts, in slices that alternate with slices of
// libcrypt or OpenSSL alone. Internal: a check failed, so its time would mean nothing.
#pragma once

#include <cstddef>
#include <span>
#include <vector>

#include "absl/status/statusor.h"
#include "bench/harness/account_set.h"
#include "bench/harness/report.h"
#include "holdfast/accounts.h"

namespace holdfast::bench {

inline constexpr size_t kCheckSlices = 4;
// A hash a slice and thread, with one thread and with two.
inline constexpr size_t kPasswordsOfATurn = kCheckSlices * (1 + 2);

// REQUIRES: kPasswordsOfATurn people, whose passwords `accounts` has never seen.
absl::StatusOr<std::vector<Metric>> TimePasswords(const Accounts& accounts,
                                                  std::span<const Person> people);
// REQUIRES: at least kCheckSlices people, whose keys it has never seen.
absl::StatusOr<std::vector<Metric>> TimeKeysAndSessions(const Accounts& accounts,
                                                        const std::vector<const Person*>& people);

}  // namespace holdfast::bench
