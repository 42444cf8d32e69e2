// Temporary directories that are removed if the test case passes, and kept if it fails.
#pragma once

#include <string>
#include <string_view>

namespace holdfast {

// A new, empty directory. The destructor removes it, unless the running case has failed, or,
// outside of a case, any case. It then prints the path instead.
class ScratchDir {
 public:
  ScratchDir();  // Below GoogleTest's TempDir().
  explicit ScratchDir(const std::string& parent);
  ~ScratchDir();
  ScratchDir(const ScratchDir&) = delete;
  ScratchDir& operator=(const ScratchDir&) = delete;

  const std::string& path() const { return path_; }
  std::string operator/(std::string_view name) const { return path_ + "/" + std::string(name); }

 private:
  std::string path_;
};

// Returns the path of a ScratchDir that lives until the running case and its fixture have ended.
std::string NewScratchDir();

}  // namespace holdfast
