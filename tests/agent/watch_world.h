// Helpers for the tests of the agent's WatchHub, which serves watches from the events that its
// mirrors receive. A mirror is the agent's local copy of a prefix.
//
// A FakePrefix stands in for the mirror of one prefix. The test decides what the store has sent,
// and which of those updates the mirror accepts.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "agent/mirror/watch_hub.h"
#include "client/core/override_layer.h"

namespace holdfast::agent {

class FakePrefix {
 public:
  // Starts with an empty prefix, loaded at revision 10. `checked` says whether the prefix's updates
  // are validated. `buffer_bytes` limits the events that the hub keeps for it.
  explicit FakePrefix(WatchHub* hub, bool checked = false, size_t buffer_bytes = kEventBufferBytes)
      : hub_(*hub), topic_(hub->AddTopic(checked, buffer_bytes)) {
    Load(10);
    Accept();
  }

  // Returns the hub's state for this prefix.
  WatchHub::Topic* topic() const { return topic_; }
  // Returns the store's newest revision, which the mirror may not have accepted yet.
  int64_t head() const { return head_; }
  Position position() const { return {{0, info_.store.incarnation}, head_}; }

  // Reports to the hub a full sync at `revision`, in which the mirror loads the whole prefix.
  // `incarnation` identifies the cluster's history, and changes with a restore or a forced
  // recovery.
  void Load(int64_t revision, uint64_t incarnation = 1) {
    head_ = revision;
    info_.store.incarnation = incarnation;
    hub_.OnLoaded(topic_, {{0, incarnation}, revision});
  }
  // Sends `changes` as one revision. An empty value deletes its key.
  void Send(const std::vector<std::pair<std::string, std::string>>& changes) {
    ++head_;
    etcdserverpb::WatchResponse response;
    for (const auto& [key, value] : changes) {
      mvccpb::Event* const event = response.add_events();
      event->set_type(value.empty() ? mvccpb::Event::DELETE : mvccpb::Event::PUT);
      event->mutable_kv()->set_key(key);
      event->mutable_kv()->set_value(value);
      event->mutable_kv()->set_mod_revision(head_);
      value.empty()
          ? store_.Delete(key)
          : store_.Put({.key = key, .value = value, .mod_revision = static_cast<uint64_t>(head_)});
    }
    hub_.OnEvents(topic_, response);
  }
  void Send(const std::string& key, const std::string& value) { Send({{key, value}}); }
  // Advances the revision without events, as a progress message of the store does after writes to
  // other keys.
  void Skip(int64_t revisions) { head_ += revisions; }

  // The whole content of the prefix at one revision.
  struct Update {
    MirrorSnapshot records;
    int64_t revision = 0;
  };
  // Returns the newest data, which the test may pass to Accept later.
  Update Candidate() { return {store_.Build(head_), head_}; }
  // Makes the mirror serve `update`, or by default the newest data, and notifies the hub. `fresh`
  // bounds how stale that data is.
  void Accept(const Update& update, Freshness fresh = {}) {
    served_ = update.records;
    info_.revision = update.revision;
    info_.usable = true;
    info_.superseded = false;
    hub_.OnPublished(topic_, served_, info_, std::move(fresh));
  }
  void Accept() { Accept(Candidate()); }
  // Rejects the newest update and keeps serving the previous data.
  void Reject() {
    info_.superseded = true;
    hub_.OnPublished(topic_, served_, info_, {});
  }
  // Applies an override (an operator's local replacement of values) that deletes `key`, and accepts
  // the newest data.
  void Override(const std::string& key) {
    auto layer = std::make_shared<internal::OverrideLayer>();
    layer->file.deleted = {key};
    info_.layer = std::move(layer);
    Accept();
  }

 private:
  WatchHub& hub_;
  WatchHub::Topic* const topic_;
  internal::VersionStore store_;
  MirrorSnapshot served_;
  internal::VersionInfo info_;
  int64_t head_ = 0;
};

// Returns a request to watch `prefix` from the revision `start`, or from now on if that is 0.
inline etcdserverpb::WatchCreateRequest PrefixWatchRequest(const std::string& prefix,
                                                           int64_t start = 0) {
  etcdserverpb::WatchCreateRequest request;
  request.set_key(prefix);
  request.set_range_end(base::PrefixEnd(prefix));
  request.set_start_revision(start);
  return request;
}

// Formats `response` as "WATCH_ID@REVISION", followed by its flags and its events.
inline std::string FormatWatchResponse(const etcdserverpb::WatchResponse& response) {
  std::string text = fmt::format("{}@{}", response.watch_id(), response.header().revision());
  if (response.created()) text += " created";
  if (response.canceled()) text += fmt::format(" canceled {}", response.compact_revision());
  for (const mvccpb::Event& event : response.events()) {
    text += fmt::format(" {}={}", event.kv().key(), event.kv().value());
    if (event.has_prev_kv()) text += fmt::format("(was {})", event.prev_kv().value());
  }
  return text;
}

// Takes all pending responses from `stream`, and returns them as text.
inline std::vector<std::string> DrainResponses(WatchHub::Stream& stream) {
  std::vector<std::string> responses;
  for (etcdserverpb::WatchResponse response; stream.Next(&response);)
    responses.push_back(FormatWatchResponse(response));
  return responses;
}

}  // namespace holdfast::agent
