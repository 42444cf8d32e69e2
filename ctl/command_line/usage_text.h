// Explains a command line of holdfastctl that could not be parsed.
#pragma once

#include <string>

#include <CLI/CLI.hpp>

namespace holdfast::ctl {

// Returns the message for a command line that failed to parse: what is wrong with it, and what the
// user probably meant.
std::string UsageText(const CLI::App& app, const CLI::ParseError& error);

}  // namespace holdfast::ctl
