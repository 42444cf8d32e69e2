#include "base/address_book.h"
#include "base/runtime.h"

#include <netdb.h>

#include <algorithm>
#include <cerrno>
#include <chrono>
#include <condition_variable>
#include <map>
#include <mutex>
#include <optional>
#include <sstream>
#include <utility>

namespace holdfast::base {
namespace {

HostAddresses AskResolver(const std::string& host, int flags) {
  addrinfo hints{};
  hints.ai_flags = flags;
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* found = nullptr;
  errno = 0;
  if (const int error = getaddrinfo(host.c_str(), nullptr, &hints, &found); error != 0) {
    // If the process cannot open /etc/hosts, getaddrinfo reports that the host does not exist.
    if (errno == EMFILE || errno == ENFILE) {
      return absl::ResourceExhaustedError("no file descriptors are left");
    }
    return absl::NotFoundError(gai_strerror(error));
  }
  std::vector<std::string> addresses;
  for (const addrinfo* one = found; one != nullptr; one = one->ai_next) {
    char text[NI_MAXHOST];
    if (getnameinfo(one->ai_addr, one->ai_addrlen, text, sizeof text, nullptr, 0, NI_NUMERICHOST) ==
            0 &&
        std::ranges::count(addresses, text) == 0) {
      addresses.emplace_back(text);
    }
  }
  freeaddrinfo(found);
  if (addresses.empty()) return absl::NotFoundError("the name has no address");
  return addresses;
}

}  // namespace

bool IsNumericHost(const std::string& host) { return AskResolver(host, AI_NUMERICHOST).ok(); }

HostAddresses LookUpHost(const std::string& host) { return AskResolver(host, 0); }

struct AddressBook::Shared : std::enable_shared_from_this<Shared> {
  struct Lookup {
    std::chrono::steady_clock::time_point began = std::chrono::steady_clock::now();
    std::optional<HostAddresses> result = std::nullopt;
  };
  struct Name {
    std::vector<std::string> addresses;
    uint64_t last_use = 0;
  };

  // The next three functions require that `mutex` is held.
  std::shared_ptr<Lookup> StartOrJoin(const std::string& host) {
    std::shared_ptr<Lookup>& lookup = running[host];
    if (lookup != nullptr) return lookup;
    lookup = std::make_shared<Lookup>();
    Runtime::System()->Run("hf-lookup", [self = shared_from_this(), host, lookup] {
      HostAddresses result = self->look_up(host);
      const std::lock_guard lock(self->mutex);
      if (result.ok()) self->Remember(host, *result);
      lookup->result = std::move(result);
      self->running.erase(host);
      self->ended.notify_all();
    });
    return lookup;
  }
  void Remember(const std::string& host, std::vector<std::string> addresses) {
    addresses.resize(std::min(addresses.size(), kAddressesMax));
    names[host] = {std::move(addresses), ++uses};
    if (names.size() <= kNamesMax) return;
    names.erase(std::ranges::min_element(names, {}, [](auto& one) { return one.second.last_use; }));
  }
  std::vector<std::string> Use(const std::string& host) {
    const auto name = names.find(host);
    if (name == names.end()) return {};
    name->second.last_use = ++uses;
    return name->second.addresses;
  }

  std::function<HostAddresses(const std::string&)> look_up;
  std::mutex mutex;
  std::condition_variable ended;
  std::map<std::string, Name> names;
  std::map<std::string, std::shared_ptr<Lookup>> running;
  uint64_t uses = 0;
};

AddressBook::AddressBook(std::function<HostAddresses(const std::string&)> look_up)
    : shared_(std::make_shared<Shared>()) {
  shared_->look_up = std::move(look_up);
}

HostAddresses AddressBook::Resolve(const std::string& host, absl::Duration max_wait) {
  if (IsNumericHost(host)) return std::vector{host};
  std::unique_lock lock(shared_->mutex);
  const std::shared_ptr<Shared::Lookup> lookup = shared_->StartOrJoin(host);
  const std::vector<std::string> remembered = shared_->Use(host);
  const auto has_ended = [&] { return lookup->result.has_value(); };
  if (remembered.empty()) {
    shared_->ended.wait(lock, has_ended);
  } else {
    shared_->ended.wait_until(lock, lookup->began + absl::ToChronoMicroseconds(max_wait),
                              has_ended);
  }
  const std::optional<HostAddresses>& result = lookup->result;
  if (result.has_value() && (result->ok() || remembered.empty())) return *result;
  return remembered;
}

void AddressBook::Refresh(const std::string& host) {
  if (IsNumericHost(host)) return;
  const std::lock_guard lock(shared_->mutex);
  shared_->StartOrJoin(host);
}

std::vector<std::string> AddressBook::Remembered(const std::string& host) const {
  const std::lock_guard lock(shared_->mutex);
  return shared_->Use(host);
}

std::string AddressBook::Encode() const {
  const std::lock_guard lock(shared_->mutex);
  std::string text;
  for (const auto& [host, name] : shared_->names) {
    text += host;
    for (const std::string& address : name.addresses) text += " " + address;
    text += "\n";
  }
  return text;
}

void AddressBook::Load(std::string_view text) {
  std::istringstream lines{std::string(text)};
  for (std::string line; std::getline(lines, line);) {
    std::istringstream words(line);
    std::string host;
    words >> host;
    std::vector<std::string> addresses;
    for (std::string word; words >> word;) {
      if (IsNumericHost(word)) addresses.push_back(word);
    }
    const std::lock_guard lock(shared_->mutex);
    if (!addresses.empty() && !shared_->names.contains(host)) {
      shared_->Remember(host, std::move(addresses));
    }
  }
}

}  // namespace holdfast::base
