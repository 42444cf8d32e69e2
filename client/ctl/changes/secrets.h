// Keeps password hashes and private keys out of the text that diff, rollback, undo and apply print.
// The JSON of apply is masked too, because CI jobs log it. That of the other commands is not,
// because programs read stored values from it.
#pragma once

#include <string>
#include <string_view>

#include "holdfast/changes.pb.h"

namespace holdfast::ctl {

// Returns `value` with its secrets replaced: bcrypt hashes, private keys in PEM or PGP format, the
// field "private_key", base64 of any of these, and the digest in the record of an API key. Each
// placeholder includes a short fingerprint, so that a change is still visible. `key` is the key
// that holds `value`.
std::string MaskSecrets(std::string_view key, std::string_view value);

// Masks the values of each difference. Returns whether there was anything to mask.
bool MaskSecrets(google::protobuf::RepeatedPtrField<v1::Difference>* differences);

// The notice to print if anything was masked.
inline constexpr char kSecretsAreMasked[] =
    "Password hashes and private keys are hidden; --show-secrets prints them.\n";

}  // namespace holdfast::ctl
