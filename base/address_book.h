// Looks up host names, and remembers the last answer for when DNS is down or slow.
//
// An address may have a new owner by then, so the caller must still check whom it has reached.
// Threads: all methods from any thread. A lookup runs on a detached thread, one for each name at a
// time, because getaddrinfo cannot be interrupted. It may outlive the book.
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
// Asks the system's resolver. ResourceExhausted: no file descriptors. NotFound: any other failure.
HostAddresses LookUpHost(const std::string& host);

class AddressBook {
 public:
  // Beyond these, the name that was used least recently and the last addresses are forgotten.
  static constexpr size_t kNamesMax = 256;
  static constexpr size_t kAddressesMax = 32;

  explicit AddressBook(std::function<HostAddresses(const std::string&)> look_up = LookUpHost);

  // Returns the answer of a lookup. Returns the remembered addresses instead if the lookup fails,
  // or has been running for `patience`. Without any, it waits for as long as the lookup takes.
  HostAddresses Resolve(const std::string& host, absl::Duration patience);
  // Starts a lookup and does not wait for it.
  void Refresh(const std::string& host);
  // Empty if there are none.
  std::vector<std::string> Remembered(const std::string& host) const;

  // One line for each name: the name and its addresses, separated by spaces.
  std::string Encode() const;
  // Adds the names that have no addresses yet, and ignores what it cannot read.
  void Load(std::string_view text);

 private:
  struct Shared;
  const std::shared_ptr<Shared> shared_;
};

}  // namespace holdfast::base
