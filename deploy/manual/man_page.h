// Generates a man page from a program's CLI11 definitions, with the same names, defaults and
// descriptions as --help. The output depends only on the input, and contains no date.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include <CLI/CLI.hpp>

namespace holdfast::manual {

// The parts of a man page that --help does not have.
struct ManPageInfo {
  int section = 1;
  std::string version;
  std::vector<std::pair<std::string, std::string>> files;  // Pairs of path and description.
  std::vector<std::string> see_also;                       // For example "holdfastd(8)".
};

// Returns the page as roff source.
std::string ManPage(const CLI::App& app, const ManPageInfo& info);

}  // namespace holdfast::manual
