// A scratch directory whose files a test reads and writes by name.
#pragma once

#include <string>

#include "base/check.h"
#include "bench/cluster/certificates.h"
#include "tests/scratch_dir.h"

namespace holdfast::test {

class Scratch {
 public:
  std::string Path(const std::string& name) const { return dir_ / name; }
  std::string Read(const std::string& name) const { return ContentOf(Path(name)); }
  // Creates or replaces the file `name`, and returns its path.
  std::string Write(const std::string& name, const std::string& content) const {
    ReplaceContent(Path(name), content);
    return Path(name);
  }

 private:
  ScratchDir dir_;
};

}  // namespace holdfast::test
