#include "server/peers/peer_disks.h"

#include <fmt/format.h>

#include <cstring>
#include <fstream>
#include <string_view>
#include <utility>

#include "base/file.h"
#include "base/log.h"

namespace holdfast::server {
namespace {

absl::Status PeerDisksError(std::string_view action, const std::string& path, int error) {
  return absl::UnavailableError(
      fmt::format("cannot {} {}: {}", action, path, std::strerror(error)));
}

}  // namespace

PeerDisks::PeerDisks(std::string path) : path_(std::move(path)) {
  if (path_.empty()) return;
  std::ifstream in(path_);
  std::map<NodeId, uint64_t> read;
  uint64_t id = 0, disk = 0;
  in >> std::hex;
  while (read.size() < kNotedMax && in >> id >> disk) read[NodeId(id)] = disk;
  if (in.is_open() && !in.eof()) {
    LOG_WARN("cannot read {}: starting with an empty file", path_);
    return;
  }
  absl::MutexLock lock(&mutex_);
  disks_ = std::move(read);
}

uint64_t PeerDisks::Of(NodeId id) const {
  absl::MutexLock lock(&mutex_);
  const auto it = disks_.find(id);
  return it == disks_.end() ? 0 : it->second;
}

absl::Status PeerDisks::Note(NodeId id, uint64_t disk) {
  absl::MutexLock lock(&mutex_);
  const auto [it, is_new] = disks_.try_emplace(id, 0);
  if (it->second == disk) return absl::OkStatus();
  if (is_new && disks_.size() > kNotedMax) {
    disks_.erase(it);
    return absl::OkStatus();
  }
  const uint64_t before = std::exchange(it->second, disk);
  if (path_.empty()) return absl::OkStatus();
  std::string text;
  for (const auto& [peer, noted] : disks_) text += fmt::format("{:x} {:x}\n", peer.value, noted);
  absl::Status status = base::ReplaceDurably(path_, path_ + ".new", text, PeerDisksError);
  // What is not on disk must not count: the next greeting tries again.
  if (!status.ok()) it->second = before;
  return status;
}

void PeerDisks::Forget(const std::vector<NodeId>& ids) {
  absl::MutexLock lock(&mutex_);
  for (const NodeId id : ids) disks_.erase(id);
}

}  // namespace holdfast::server
