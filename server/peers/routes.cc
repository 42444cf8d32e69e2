#include "server/peers/routes.h"

#include <algorithm>
#include <string>
#include <utility>

namespace holdfast::server {

void Routes::OnOpened(const std::shared_ptr<PeerStream>& stream) {
  const std::lock_guard lock(mutex_);
  neighbors_.erase(stream->peer());
  neighbors_[stream->peer()].stream = stream;
  Advertise();
}

void Routes::OnClosed(const PeerStream& stream) {
  const std::lock_guard lock(mutex_);
  const auto it = neighbors_.find(stream.peer());
  if (it == neighbors_.end() || it->second.stream.get() != &stream) return;
  neighbors_.erase(it);
  Advertise();
}

void Routes::Advertise() const {
  raft::v1::Frame frame;
  raft::v1::Neighbors& all = *frame.mutable_neighbors();
  for (const auto& [id, neighbor] : neighbors_) {
    *all.add_members() = neighbor.stream->peer_identity();
  }
  const std::string encoded = frame.SerializeAsString();
  for (const auto& [id, neighbor] : neighbors_) neighbor.stream->SendFrame(encoded);
}

void Routes::SetAdvertised(const PeerStream& stream, std::vector<Member> members) {
  const std::lock_guard lock(mutex_);
  const auto it = neighbors_.find(stream.peer());
  if (it == neighbors_.end() || it->second.stream.get() != &stream) return;
  it->second.advertised = std::move(members);
}

void Routes::FilterReachable(absl::FunctionRef<bool(const Member&)> admit) {
  const std::lock_guard lock(mutex_);
  for (auto& [id, neighbor] : neighbors_) {
    neighbor.reaches.clear();
    for (const Member& member : neighbor.advertised) {
      if (admit(member)) neighbor.reaches.insert(NodeId(member.id()));
    }
  }
}

// Always picks the first suitable relay, so that messages stay in order for as long as the route
// lasts.
std::shared_ptr<PeerStream> Routes::RelayFor(NodeId to) const {
  const std::lock_guard lock(mutex_);
  for (const auto& [id, neighbor] : neighbors_) {
    if (id != to && neighbor.reaches.contains(to)) return neighbor.stream;
  }
  return nullptr;
}

void Routes::Relay(const PeerStream& from, std::vector<raft::Message>* messages) const {
  const auto direct = [&](const raft::Message& m) {
    return m.from == from.peer() && m.to == self_;
  };
  if (std::ranges::all_of(*messages, direct)) return;
  const std::lock_guard lock(mutex_);
  for (const auto& [id, neighbor] : neighbors_) {
    std::vector<const raft::Message*> onward;
    for (const raft::Message& message : *messages) {
      if (message.to == id) onward.push_back(&message);
    }
    if (!onward.empty()) neighbor.stream->Send(onward);
  }
  const auto relay = neighbors_.find(from.peer());
  std::erase_if(*messages, [&](const raft::Message& m) {
    const bool admitted = relay != neighbors_.end() && relay->second.reaches.contains(m.from);
    return !direct(m) && !(m.to == self_ && admitted);
  });
}

}  // namespace holdfast::server
