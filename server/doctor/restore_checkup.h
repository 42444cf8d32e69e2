// Turns the lost revocations that mirrors report into problems, each with the command that revokes
// the access again (Accounts U10).
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "holdfast/overview.pb.h"
#include "server/doctor/diagnosis.h"
#include "server/rpc/member_context.h"

namespace holdfast::server {

// Reports are unverified, so each record is read from the store, and no command grants anything.
// `value_of` returns the value of a key, or an empty string. `now` is in Unix seconds.
Problems FindLostRevocations(const std::vector<v1::Checkup>& checkups,
                             absl::FunctionRef<std::string(const std::string& key)> value_of,
                             int64_t now);
// The same with this member's store and clock. It blocks.
Problems FindLostRevocations(const MemberContext& member, const std::vector<v1::Checkup>& checkups);

}  // namespace holdfast::server
