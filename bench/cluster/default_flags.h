// Builds a command line from defaults and a caller's flags. Our programs refuse a flag that is
// given twice, so a default has to be left out instead of being overridden.
#pragma once

#include <algorithm>
#include <string>
#include <string_view>
#include <vector>

namespace holdfast::bench {

// Puts those of `defaults` in front of `args` that `args` does not give itself. Each default is one
// word, such as "--name=value".
inline void AddDefaultFlags(std::vector<std::string> defaults, std::vector<std::string>& args) {
  const auto name_of = [](std::string_view word) { return word.substr(0, word.find('=')); };
  std::erase_if(defaults, [&](const std::string& flag) {
    return std::ranges::contains(args, name_of(flag), name_of);
  });
  args.insert(args.begin(), defaults.begin(), defaults.end());
}

}  // namespace holdfast::bench
