// Pure functions that list the commands and options that a program has declared to CLI11, for the
// generators of man pages and completions. The lists leave out hidden items.
#pragma once

#include <string>
#include <vector>

#include <CLI/CLI.hpp>

namespace holdfast::manual {

// These return the direct subcommands, the named options and the positional arguments of `command`,
// which owns the objects that the results point to.
std::vector<const CLI::App*> CommandsOf(const CLI::App& command);
std::vector<const CLI::Option*> OptionsOf(const CLI::App& command);
std::vector<const CLI::Option*> PositionalsOf(const CLI::App& command);

// Returns the command's full name, such as "holdfastctl snapshot save".
std::string FullName(const CLI::App& command);
// Returns the option's names with their dashes, such as "-w" and "--write-out".
std::vector<std::string> NamesOf(const CLI::Option& option);

// Returns true if the option takes a value, and false for a flag.
bool HasValue(const CLI::Option& option);
// Returns true if the option's value is optional. A value must then be attached with "=", because
// the next word does not belong to the option.
bool MayLackValue(const CLI::Option& option);
// Returns the values that the option accepts, if its type lists them as in "TEXT:{simple,json}" or
// "json|text". Otherwise the result is empty.
std::vector<std::string> WordsOf(const CLI::Option& option);

}  // namespace holdfast::manual
