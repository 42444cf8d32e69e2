// Saves the resolved addresses of host names (wire/net/host_names.h) in the data directory, so that
// a member can listen and find the other members after a restart while DNS is down.
//
// Not thread-safe.
#pragma once

#include <set>
#include <string>
#include <utility>

#include "wire/net/steady_time.h"

namespace holdfast::server {

class AddressFile {
 public:
  // Loads the saved addresses into KnownHosts(), the table that the whole process shares. Call it
  // before the first lookup. A missing or damaged file only means that no address is remembered.
  static void Load(const std::string& data_dir);

  explicit AddressFile(std::string data_dir) : data_dir_(std::move(data_dir)) {}

  // Looks up the hosts of `peer_urls` from time to time, because a member that only accepts
  // connections would never learn their addresses. Then writes the file if anything has changed.
  // Call it periodically. A failed write is logged, and retried after a minute.
  void Update(const std::set<std::string>& peer_urls, SteadyTime now);

 private:
  const std::string data_dir_;
  std::set<std::string> refreshed_urls_;
  SteadyTime next_refresh_ = {};
  SteadyTime next_write_ = {};
  std::string written_;
};

}  // namespace holdfast::server
