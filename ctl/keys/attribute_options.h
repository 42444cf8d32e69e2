// Declares the options of `holdfastctl put` that give a key an expiry or metadata.
#pragma once

#include <CLI/CLI.hpp>

#include "holdfast/options.h"

namespace holdfast::ctl {

// Adds --ttl, --expires and --metadata. Their values go into `attributes`, which must outlive the
// parsing.
void AddAttributeOptions(CLI::App& put, KeyAttributes& attributes);

}  // namespace holdfast::ctl
