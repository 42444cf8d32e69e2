// Resolves host names, and remembers the last result for use when DNS is down or slow.
//
// A remembered address may have a new owner by then, so the caller must still verify which host it
// has reached.
//
// All methods are thread-safe. Because getaddrinfo cannot be interrupted, each lookup runs on a
// detached thread and may outlive the AddressBook. At most one lookup runs for each name.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"

namespace holdfast::base {

// Numeric IPv4 and IPv6 addresses without brackets, in the order in which to try them.
using HostAddresses = absl::StatusOr<std::vector<std::string>>;

bool IsNumericHost(const std::string& host);
// Resolves `host` with the system's resolver. Returns ResourceExhausted if no file descriptors are
// left, and NotFound for any other failure.
HostAddresses LookUpHost(const std::string& host);

class AddressBook {
 public:
  // Beyond kNamesMax names, the least recently used one is forgotten. Only the first kAddressesMax
  // addresses of a name are kept.
  static constexpr size_t kNamesMax = 256;
  static constexpr size_t kAddressesMax = 32;

  explicit AddressBook(std::function<HostAddresses(const std::string&)> look_up = LookUpHost);

  // Looks up `host` and returns its addresses. Returns the remembered addresses instead if the
  // lookup fails or has been running for `max_wait`. If none are remembered, it waits for as long
  // as the lookup takes.
  HostAddresses Resolve(const std::string& host, absl::Duration max_wait);
  // Starts a lookup and does not wait for it.
  void Refresh(const std::string& host);
  // Returns the remembered addresses of `host`, or an empty list if there are none.
  std::vector<std::string> Remembered(const std::string& host) const;

  // Returns the book as text, with one line for each name: the name and its addresses, separated by
  // spaces.
  std::string Encode() const;
  // Reads the output of Encode, and adds the names that have no addresses yet. Ignores anything
  // that it cannot parse.
  void Load(std::string_view text);

 private:
  struct Shared;
  const std::shared_ptr<Shared> shared_;
};

}  // namespace holdfast::base
