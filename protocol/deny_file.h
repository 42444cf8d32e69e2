// Reads the file deny-users, in which an operator lists one user name per line. The member or site
// agent that has it rejects those users, whether or not the cluster has a quorum (Auth O5).
//
// Not thread-safe.
#pragma once

#include <cstddef>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"

namespace holdfast::protocol {

class DenyFile {
 public:
  static constexpr size_t kBytesMax = size_t{4} << 20;

  explicit DenyFile(const std::string& dir) : path_(dir + "/deny-users") {}

  // Returns the denied names if the file has changed since the last call, and nullopt otherwise. A
  // missing file is an empty list. If the file cannot be read or exceeds kBytesMax, it returns
  // nullopt, so the previous list stays in effect. It logs changes, read errors, and lines that
  // `may_be_user` rejects.
  std::optional<std::set<std::string>> ReadIfChanged(
      absl::FunctionRef<bool(std::string_view)> may_be_user);
  // Returns true if the last attempt to read the file failed.
  bool failing() const { return !text_.ok(); }

 private:
  absl::StatusOr<std::string> Read() const;

  const std::string path_;
  absl::StatusOr<std::string> text_ = std::string();
};

}  // namespace holdfast::protocol
