// The options of `put` that give a key an expiry or metadata.
#pragma once

#include <CLI/CLI.hpp>

#include "holdfast/options.h"

namespace holdfast::ctl {

// `attributes` must outlive the parsing.
void AddAttributeOptions(CLI::App& put, KeyAttributes& attributes);

}  // namespace holdfast::ctl
