#include "agent/mirror/served_file.h"

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "base/strings.h"
#include "client/disk/byte_codec.h"

namespace holdfast::agent {
namespace {

constexpr uint8_t kServedFormat = 1;
// More than the keys of a mirror of the default max_bytes can take, together with their steps.
constexpr size_t kServedFileBytesMax = size_t{3} << 30;
// The steps may always take this much before the file is written anew.
constexpr size_t kServedStepBytesMin = size_t{1} << 20;
// After repeated failures, the file is tried again once in so many updates.
constexpr int kSkippedUpdatesMax = 64;

internal::RecordLog ServedLog(const std::string& path) {
  return internal::RecordLog(path, kServedFileBytesMax);
}

}  // namespace

std::string EncodeServedUpdate(const ServedUpdate& update) {
  const ServedUpdate::Reach& reach = update.reach;
  internal::ByteEncoder out;
  out.U8(kServedFormat);
  out.U64(reach.origin.store.cluster_id);
  out.U64(reach.origin.store.incarnation);
  out.U64(reach.origin.forks);
  for (const int64_t number : {reach.revision, reach.highest, reach.known_from, reach.others_from})
    out.I64(number);
  for (const ServedUpdate::Key& one : update.keys) {
    out.Text(one.key);
    out.U64(one.fingerprint);
    out.U8(one.change.has_value() ? static_cast<uint8_t>(one.change->kind) : 0);
    if (one.change.has_value()) out.I64(one.change->through);
  }
  return out.Take();
}

std::optional<ServedUpdate> DecodeServedUpdate(std::string_view bytes) {
  internal::ByteDecoder in(bytes);
  if (in.U8() != kServedFormat) return std::nullopt;
  ServedUpdate update = {
      {{{in.U64(), in.U64()}, in.U64()}, in.I64(), in.I64(), in.I64(), in.I64()}};
  while (in.ok() && !in.at_end()) {
    ServedUpdate::Key one = {std::string(in.Text()), in.U64()};
    const uint8_t kind = in.U8();
    if (kind > static_cast<uint8_t>(KeyChange::Kind::kLocal)) return std::nullopt;
    if (kind != 0) one.change = {static_cast<KeyChange::Kind>(kind), in.I64()};
    update.keys.push_back(std::move(one));
  }
  return in.ok() ? std::optional(std::move(update)) : std::nullopt;
}

ServedFile::ServedFile(std::string path) : path_(std::move(path)) {}

std::vector<ServedUpdate> ServedFile::Read() const {
  if (path_.empty()) return {};
  const auto content = ServedLog(path_).Read();
  std::vector<ServedUpdate> updates;
  // A last record that is cut short has reached no watch.
  bool is_valid = content.ok() && !content->damaged;
  for (size_t i = 0; is_valid && i < content->records.size(); ++i) {
    std::optional<ServedUpdate> update = DecodeServedUpdate(content->records[i]);
    is_valid = update.has_value();
    if (is_valid) updates.push_back(*std::move(update));
  }
  if (is_valid) return updates;
  LOG_WARN("watches that resume may be cancelled as compacted: {}",
           content.ok() ? path_ + " is damaged" : std::string(base::Message(content.status())));
  return {};
}

void ServedFile::Append(const ServedUpdate& update) {
  if (!is_enabled()) return;
  // An earlier process's file may end in a torn record, after which nothing can be read.
  if (!is_current_) return Remove();
  const std::string record = EncodeServedUpdate(update);
  appended_bytes_ += record.size();
  if (const absl::Status status = ServedLog(path_).Append(record); !status.ok()) OnFailure(status);
}

void ServedFile::RewriteIfDue(const ServedChanges& changes) {
  if (!is_enabled() || changes.state() == nullptr) return;
  if (is_current_ && appended_bytes_ <= std::max(first_bytes_, kServedStepBytesMin)) return;
  if (updates_to_skip_ > 0) return void(--updates_to_skip_);
  std::vector<std::string> records;
  first_bytes_ = records.emplace_back(EncodeServedUpdate(changes.Export())).size();
  appended_bytes_ = 0;
  if (const absl::Status status = ServedLog(path_).Replace(records); !status.ok())
    return OnFailure(status);
  is_current_ = true;
  failures_ = 0;
}

void ServedFile::OnFailure(const absl::Status& why) {
  if (failures_ == 0) {
    LOG_WARN("after a restart of the agent, watches may be cancelled as compacted: {}",
             base::Message(why));
  }
  updates_to_skip_ = failures_;
  failures_ = std::min(failures_ + 1, kSkippedUpdatesMax);
  Remove();
}

void ServedFile::Remove() {
  is_current_ = false;
  if (is_enabled()) ServedLog(path_).Remove().IgnoreError();
}

void ServedFile::SetPaused(bool is_paused) {
  is_paused_ = is_paused;
  is_current_ = false;
}

}  // namespace holdfast::agent
