// Times the credential checks of holdfast::Accounts, with which a service authenticates its own
// users, for one benchmark run. Short intervals (slices) of checks alternate with slices of a
// baseline that calls only libcrypt or OpenSSL. The functions return Internal if a check fails,
// because its time would be meaningless.
#pragma once

#include <cstddef>
#include <span>
#include <vector>

#include "absl/status/statusor.h"
#include "bench/harness/account_set.h"
#include "bench/harness/report.h"
#include "holdfast/accounts.h"

namespace holdfast::bench {

// The number of slices into which each measurement is divided.
inline constexpr size_t kCheckSlices = 4;
// The number of passwords that TimePasswords uses. Each thread computes one hash per slice, first
// with one thread and then with two. A Person is a generated user with its password and API key.
inline constexpr size_t kPasswordsPerRun = kCheckSlices * (1 + 2);

// Times first and repeated password checks. REQUIRES: kPasswordsPerRun people whose passwords
// `accounts` has never checked.
absl::StatusOr<std::vector<Metric>> TimePasswords(const Accounts& accounts,
                                                  std::span<const Person> people);
// Times API key checks, and the issuing and checking of login sessions. REQUIRES: at least
// kCheckSlices people whose keys `accounts` has never checked.
absl::StatusOr<std::vector<Metric>> TimeKeysAndSessions(const Accounts& accounts,
                                                        const std::vector<const Person*>& people);

}  // namespace holdfast::bench
