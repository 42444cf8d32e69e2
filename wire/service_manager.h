// Reports the state of this process to a service manager such as systemd. It uses the sd_notify
// protocol: one datagram to the socket that $NOTIFY_SOCKET names. It does not use systemd's
// library, which would add a dependency for a single sendto.
//
// If the variable is not set, nothing is sent. A failure to send is logged once and has no other
// effect.
//
// It is thread-safe.
#pragma once

#include <atomic>
#include <string>
#include <string_view>

namespace holdfast::server {

class ServiceManager {
 public:
  // Removes the variable from the environment, so that a child cannot report for this process.
  // REQUIRES: the process has no other thread yet.
  ServiceManager();

  // `state` is an assignment from sd_notify(3), such as READY=1, or empty. `status` is one line for
  // people, which `systemctl status` shows.
  void Notify(std::string_view state, std::string_view status = "");

 private:
  const std::string socket_;  // Empty if there is no service manager to notify.
  std::atomic<bool> failed_ = false;
};

}  // namespace holdfast::server
