#include "server/request/client_access.h"

#include <utility>

#include "base/user_text.h"

namespace holdfast::server {

std::shared_ptr<void> ClientAccess::AddConnection(std::string_view name, std::string peer,
                                                  absl::Time expires) {
  const std::lock_guard lock(mutex_);
  connections_.push_front(
      {base::EscapeForMessage(name, kNameBytesMax), std::move(peer), expires, runtime_->Now()});
  return {this, [self = shared_from_this(), entry = connections_.begin()](void*) {
            const std::lock_guard closing(self->mutex_);
            self->connections_.erase(entry);
          }};
}

void ClientAccess::RecordCheck(std::string credential, std::string_view name, std::string_view peer,
                               std::string_view rejection) {
  const Client client = {std::move(credential), base::EscapeForMessage(name, kNameBytesMax),
                         HostOfPeer(peer)};
  const std::lock_guard lock(mutex_);
  if (rejection.empty()) {
    rejections_.erase(client);
    if (acceptances_.size() == kAcceptancesMax) acceptances_.pop_back();
    acceptances_.emplace_front(client, runtime_->Now());
    return;
  }
  Expire();
  if (rejections_.size() == kRejectionsMax && !rejections_.contains(client)) return;
  Rejection& known = rejections_[client];
  known = {base::EscapeForMessage(rejection), known.count + 1, runtime_->Now()};
}

void ClientAccess::Expire() {
  const absl::Duration oldest = runtime_->Now() - kRejectionKeptFor;
  std::erase_if(rejections_, [oldest](const auto& entry) { return entry.second.last_at < oldest; });
}

std::vector<ClientAccess::Connection> ClientAccess::connections() const {
  const std::lock_guard lock(mutex_);
  return {connections_.begin(), connections_.end()};
}

std::map<ClientAccess::Client, ClientAccess::Rejection> ClientAccess::rejections() {
  const std::lock_guard lock(mutex_);
  Expire();
  return rejections_;
}

std::map<ClientAccess::Client, absl::Duration> ClientAccess::acceptances() const {
  const std::lock_guard lock(mutex_);
  std::map<Client, absl::Duration> latest;
  for (const auto& [client, time] : acceptances_) {
    if (runtime_->Now() - time <= kRejectionKeptFor) latest.try_emplace(client, time);
  }
  return latest;
}

}  // namespace holdfast::server
