// Implements `holdfastctl store`, with which an operator chooses between a store and its
// replacement (docs/run/two-stores.md).
#pragma once

#include <string>
#include <vector>

#include "ctl/common/commands.h"

namespace holdfast::ctl {

struct StoreArgs {
  std::string id;
  std::vector<std::string> over;
  std::string data_dir;
};

// `name` is "list", "keep" or "undo".
ExitCode RunStore(const std::string& name, const Common& common, const StoreArgs& args, Io io);

}  // namespace holdfast::ctl
