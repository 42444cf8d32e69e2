// The components of the agent that its request handlers share.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>

#include "agent/config/config.h"
#include "agent/mirror/agent_mirror.h"
#include "agent/serve/endless_streams.h"
#include "agent/site/site_loads.h"
#include "agent/site/site_readers.h"
#include "agent/store/member_client.h"
#include "agent/store/time_keeper.h"
#include "agent/store/token_authorizer.h"
#include "base/runtime.h"
#include "client/engine.h"
#include "workers_kv/memory_budget.h"

namespace holdfast::agent {

// Counts the reads that were served from a mirror (a local replica of a key prefix), by consistency
// (Agent R2). `held` counts those that got the previous data because the mirror has rejected an
// update. `stale` counts all others that the cluster did not confirm as current, including
// serializable reads.
struct ReadCounts {
  std::atomic<uint64_t> linearizable = 0;
  std::atomic<uint64_t> stale = 0;
  std::atomic<uint64_t> held = 0;
};

struct LoginCounts {
  std::atomic<uint64_t> allowed = 0;
  std::atomic<uint64_t> denied = 0;
  std::atomic<uint64_t> limited = 0;
  std::atomic<uint64_t> unavailable = 0;
};

// All of these live as long as the process.
struct AgentContext {
  base::Runtime& runtime;
  const Config& config;
  // The client library's core, which runs the mirrors.
  internal::Engine& engine;
  internal::Scheduler& timers;
  AgentMirrors& mirrors;
  // Forwards calls to the cluster.
  MemberClient& members;
  // Decides which mirrored keys a caller's auth token may read.
  TokenAuthorizer& authorizer;
  // The streams, such as watches, that the agent has to end when it stops.
  EndlessStreams& endless_streams;
  ReadCounts& reads;
  LoginCounts& logins;
  // The cluster's time, by which the Cloudflare Workers KV API hides expired keys.
  TimeKeeper& time;
  // Limits the memory of large Workers KV requests and responses, across all listeners.
  std::shared_ptr<workers_kv::MemoryBudget> workers_kv_memory;
  // These two are null unless this is a site agent.
  SiteReaders* site_readers;
  SiteLoads* site_loads;
};

}  // namespace holdfast::agent
