// Checks the environment variables that tell holdfastctl which cluster to use, and as whom.
#pragma once

#include <CLI/CLI.hpp>

namespace holdfast::ctl {

// Throws CLI::ValidationError if a variable would be ignored, so that the command could reach
// another cluster, or act as another user, than the operator meant. That is so if one is empty, or
// if the endpoints are under a name that holdfastctl does not read. An option that was typed takes
// the place of its variable, which is then not checked.
void CheckVariables(const CLI::App& app);

}  // namespace holdfast::ctl
