// Exactly-once writes on real members: leaders are killed and stopped under writers that send
// again, and no write happens twice. A key's version counts the puts that it got, so it is the
// witness.
#include <atomic>
#include <map>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include <fmt/format.h>

#include "absl/synchronization/mutex.h"
#include "base/rng.h"
#include "tests/process/process_util.h"
#include "tests/seed.h"

namespace holdfast {
namespace {

constexpr int kWriters = 6;
constexpr absl::Duration kWriteDeadline = absl::Seconds(2);

// What one writer was told of its puts to its own key, none of which is like another.
struct Told {
  int acked = 0;
  int deduplicated = 0;  // of them
  int refused = 0;
  int resolved = 0;  // unknown at first
  std::vector<absl::Status> unknown;
};

std::string KeyOf(int writer) { return fmt::format("/session/{}", writer); }

void Write(Client& client, int writer, const std::atomic<bool>& stop, Told& told) {
  for (int n = 0; !stop; ++n) {
    const auto put =
        client.Put(KeyOf(writer), fmt::format("{}.{}", writer, n), {.deadline = kWriteDeadline});
    if (put.ok()) {
      ++told.acked;
      told.deduplicated += put->deduplicated ? 1 : 0;
    } else if (MaybeCommitted(put.status())) {
      told.unknown.push_back(put.status());
    } else {
      EXPECT_FALSE(absl::IsAborted(put.status())) << put.status();
      ++told.refused;
    }
  }
}

// Every unknown write gets an answer now that the cluster is whole.
void ResolveAll(Client& client, Told& told) {
  for (const absl::Status& unknown : told.unknown) {
    absl::Status last;
    EXPECT_TRUE(Eventually([&] {
      const auto resolved = client.Resolve(unknown, {.deadline = absl::Seconds(10)});
      last = resolved.status();
      if (resolved.ok()) ++told.resolved;
      return resolved.ok() || !MaybeCommitted(resolved.status());
    })) << last;
    EXPECT_TRUE(last.ok()) << last;
  }
}

TEST(Sessions, NoWriteTwiceAndNoneLostWhileLeadersAreKilledAndStopped) {
  const int rounds = FromEnvironment("HOLDFAST_KILLS", 8);
  const uint64_t seed = TestSeed();
  SCOPED_TRACE(fmt::format("seed {}", seed));
  base::Rng rng(seed);
  // Log truncation comes often, so that members come back by a snapshot that carries the sessions.
  auto cluster = StartCluster({"--snapshot-count=500"});
  ASSERT_NE(cluster, nullptr);
  std::atomic<bool> stop{false};
  std::vector<Told> told(kWriters);
  std::vector<std::unique_ptr<Client>> clients;
  std::vector<std::thread> threads;
  for (int w = 0; w < kWriters; ++w) clients.push_back(OpenClient(cluster->Endpoints()));
  for (int w = 0; w < kWriters; ++w) {
    const auto i = static_cast<size_t>(w);
    threads.emplace_back([&, w, i] { Write(*clients[i], w, stop, told[i]); });
  }
  const auto between = OpenClient(cluster->Endpoints());
  for (int round = 0; round < rounds; ++round) {
    ASSERT_TRUE(cluster->WaitForLeader(kGiveUp).ok());
    const auto leader = cluster->Leader();
    if (!leader.ok()) continue;
    if (rng.OneIn(2)) {
      ASSERT_TRUE(cluster->Kill(*leader).ok());
      ASSERT_TRUE(cluster->WaitForLeader(kGiveUp).ok());
      ASSERT_TRUE(cluster->Restart(*leader).ok());
    } else {
      // What it holds in its queues it does when it goes on, as a leader that is none any more.
      ASSERT_TRUE(cluster->Pause(*leader).ok());
      ASSERT_TRUE(cluster->WaitForLeader(kGiveUp).ok());
      ASSERT_TRUE(cluster->Resume(*leader).ok());
    }
    ASSERT_TRUE(Eventually([&] { return between->Put("/between", std::to_string(round)).ok(); }));
  }
  stop = true;
  for (std::thread& thread : threads) thread.join();
  ASSERT_TRUE(cluster->WaitForLeader(kGiveUp).ok());

  Told all;
  size_t unknown = 0;
  for (int w = 0; w < kWriters; ++w) {
    Told& one = told[static_cast<size_t>(w)];
    ResolveAll(*clients[static_cast<size_t>(w)], one);
    const auto entry =
        between->Get(KeyOf(w), ReadOptions::Linearizable().Deadline(absl::Seconds(30)));
    ASSERT_TRUE(entry.ok()) << entry.status();
    ASSERT_TRUE(entry->value.has_value());
    EXPECT_EQ(entry->value->version, static_cast<uint64_t>(one.acked + one.resolved))
        << "writer " << w << ": " << one.acked << " acknowledged, " << one.resolved
        << " resolved later, " << one.refused << " refused";
    all.acked += one.acked;
    all.deduplicated += one.deduplicated;
    all.refused += one.refused;
    all.resolved += one.resolved;
    unknown += one.unknown.size();
  }
  fmt::print(
      "{} rounds: {} writes acknowledged, {} of them by an answer to an earlier try; {} unknown at "
      "their deadline, {} of those resolved; {} refused; each took effect once\n",
      rounds, all.acked, all.deduplicated, unknown, all.resolved, all.refused);
  EXPECT_GT(all.acked, 100);
}

}  // namespace
}  // namespace holdfast
