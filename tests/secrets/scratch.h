// A temporary directory for a test's files. The destructor deletes it with its contents.
#pragma once

#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <string>

#include "base/check.h"
#include "bench/cluster/certificates.h"

namespace holdfast::test {

class Scratch {
 public:
  Scratch() { CHECK(mkdtemp(path_.data()) != nullptr); }
  Scratch(const Scratch&) = delete;
  ~Scratch() {
    std::error_code ignored;
    std::filesystem::remove_all(path_, ignored);
  }

  std::string Path(const std::string& name) const { return path_ + "/" + name; }
  std::string Read(const std::string& name) const { return ContentOf(Path(name)); }
  // Creates or replaces the file `name`, and returns its path.
  std::string Write(const std::string& name, const std::string& content) const {
    ReplaceContent(Path(name), content);
    return Path(name);
  }

 private:
  std::string path_ = testing::TempDir() + "holdfast-secrets-XXXXXX";
};

}  // namespace holdfast::test
