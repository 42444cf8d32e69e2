#include "agent/serve/unknown_writes.h"

#include <algorithm>
#include <functional>

namespace holdfast::agent {
namespace {

size_t HashOfRequest(std::string_view path, const grpc::ByteBuffer& request) {
  grpc::Slice bytes;
  if (!request.DumpToSingleSlice(&bytes).ok()) return 0;
  const std::hash<std::string_view> hash;
  return hash(path) ^ hash({reinterpret_cast<const char*>(bytes.begin()), bytes.size()});
}

}  // namespace

void UnknownWrites::Add(std::string_view path, const grpc::ByteBuffer& request) {
  const size_t hash = HashOfRequest(path, request);
  const std::lock_guard lock(mutex_);
  DropOld();
  recent_.emplace_back(runtime_.Now(), hash);
}

bool UnknownWrites::IsRepeatedBy(std::string_view path, const grpc::ByteBuffer& request) {
  const std::lock_guard lock(mutex_);
  DropOld();
  if (recent_.empty()) return false;
  const size_t hash = HashOfRequest(path, request);
  return std::ranges::any_of(recent_, [hash](const auto& one) { return one.second == hash; });
}

void UnknownWrites::DropOld() {
  while (!recent_.empty() && recent_.front().first < runtime_.Now() - kRepeatedWithin)
    recent_.pop_front();
}

}  // namespace holdfast::agent
