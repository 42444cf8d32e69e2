// Auth P3: a command is judged where it is applied, by the rights at that place of the log. And the
// commands that change those rights. Part of ApplyCommand; the errors are its.
#pragma once

#include <cstdint>

#include "absl/status/statusor.h"
#include "holdfast/command.pb.h"
#include "server/apply/apply_command.h"
#include "server/rights/rights.h"

namespace holdfast::server {

// Of whoever the command names; they point into `tables`, and last until those change.
Rights RightsOfSigner(const command::v1::Command& command, const AuthTables& tables);

// Whether the command needs no user, or names one whose login still holds. A refusal is no stamp's
// answer: the caller logs in, and sends the same again (Auth P7).
absl::Status CheckSigner(const command::v1::Command& command, const Rights& rights);

// After CheckSigner. OK, PermissionDenied, or the disk's error.
absl::Status CheckRights(const command::v1::Command& command, const Rights& rights,
                         const storage::MvccStore::Writer& writer);

// Auth P7: whether the answer that was kept for the command's stamp may be shown once more.
bool MayShowAgain(const command::v1::Command& command, const google::protobuf::Message& answer,
                  const Rights& rights);

// Its answer is a ResponseHeader.
absl::StatusOr<ApplyResult> ApplyAuthChange(const std::string& encoded, const ApplyContext& context,
                                            storage::MvccStore::Writer& writer);

// Auth T1: another incarnation may have lost the end of the log, and gives the ids in it to other
// users. So no token of before holds in it.
void ForgetTokens(uint64_t incarnation, const ApplyContext& context,
                  storage::MvccStore::Writer& writer);

}  // namespace holdfast::server
