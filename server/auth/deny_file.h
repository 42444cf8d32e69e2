// Auth O5: DATA-DIR/deny-users, a name a line. Whom it names, this member refuses, quorum or not.
//
// Threads: one at a time.
#pragma once

#include <cstddef>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "absl/status/statusor.h"
#include "server/rights/auth_tables.h"

namespace holdfast::server {

class DenyFile {
 public:
  static constexpr size_t kBytesMax = size_t{4} << 20;

  explicit DenyFile(const std::string& data_dir) : path_(data_dir + "/deny-users") {}

  // The names, if the file has changed; one that is gone names nobody. One that cannot be read
  // changes nothing. The log tells of both, and of lines that are no user of `tables`.
  std::optional<std::set<std::string>> Look(const AuthTables& tables);
  bool failing() const { return !text_.ok(); }

 private:
  absl::StatusOr<std::string> Read() const;

  const std::string path_;
  absl::StatusOr<std::string> text_ = std::string();
};

}  // namespace holdfast::server
