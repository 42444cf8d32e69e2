// What a service manager is told of this process: sd_notify's protocol, one datagram to the socket
// that $NOTIFY_SOCKET names. systemd's library is not used: it would be a dependency for one
// sendto.
//
// Without the variable nothing happens. What cannot be told is logged once and changes nothing
// else.
// Threads: all.
#pragma once

#include <atomic>
#include <string>
#include <string_view>

namespace holdfast::server {

class ServiceManager {
 public:
  // Takes the variable out of the environment: a child must not speak for this process.
  // REQUIRES: no other thread is there yet.
  ServiceManager();

  // `state`: an assignment as sd_notify(3) has them (READY=1), or nothing. `status`: one line for
  // people, as `systemctl status` shows it.
  void Tell(std::string_view state, std::string_view status = "");

 private:
  const std::string socket_;  // empty: nobody is to be told
  std::atomic<bool> failed_ = false;
};

}  // namespace holdfast::server
