// Tests the pool that checks and throttles passwords (Auth L4 to L6), step by step in virtual time.
// The last tests use the pool's own threads.
#include "server/auth/password_pool.h"

#include <gmock/gmock.h>
#include <sys/resource.h>

#include <deque>
#include <future>
#include <latch>
#include <thread>

#include "server/auth/login_throttle.h"
#include "tests/base/fake_clock_runtime.h"

namespace holdfast::server {
namespace {

constexpr char kBusy[] = "etcdserver: too many requests";
constexpr char kServerStoppedMessage[] = "etcdserver: server stopped";

class Passwords : public testing::Test {
 protected:
  using Attempt = PasswordPool::Attempt;

  Attempt Ann(const std::string& password, const std::string& address = "a") const {
    return {.address = address,
            .user = "ann",
            .password_id = 1,
            .hash = hash_,
            .password = base::Secret(password)};
  }
  Attempt User(size_t number, const std::string& address = "a") const {
    Attempt attempt = Ann("right", address);
    attempt.user = std::to_string(number);
    return attempt;
  }

  // Submits a login attempt. The returned string stays empty until the pool responds.
  const std::string& Submit(Attempt attempt) {
    std::string& outcome = outcomes_.emplace_back();
    pool_.Check(std::move(attempt), [&outcome](const absl::StatusOr<bool>& result) {
      EXPECT_EQ(outcome, "");
      outcome = !result.ok() ? std::string(result.status().message()) : *result ? "yes" : "no";
    });
    return outcome;
  }
  void AdvanceTime(absl::Duration time = absl::ZeroDuration()) {
    clock_.Advance(time);
    while (pool_.Step()) {
    }
  }
  // Submits a login attempt, and returns the result followed by the number of seconds that it took.
  std::string Await(Attempt attempt) {
    const std::string& outcome = Submit(std::move(attempt));
    int seconds = 0;
    for (AdvanceTime(); outcome.empty() && seconds < 100; ++seconds) AdvanceTime(absl::Seconds(1));
    return outcome + " " + std::to_string(seconds);
  }
  void Fail(int times) {
    for (int i = 0; i < times; ++i) ASSERT_THAT(Await(Ann("wrong")), testing::StartsWith("no"));
  }
  void GuessAndDisconnect(size_t from, size_t to) {
    for (size_t i = from; i < to; ++i) {
      Attempt guess = Ann(std::to_string(i));
      guess.abandoned = [] { return true; };
      Submit(guess);
    }
    AdvanceTime();
  }
  size_t Count(const std::string& outcome) const { return std::ranges::count(outcomes_, outcome); }

  void TearDown() override {
    EXPECT_EQ(pool_.waiting(), Count(""));
    pool_.Stop();
    EXPECT_EQ(Count(""), 0u);
    EXPECT_EQ(pool_.waiting(), 0u);
  }

  const std::string hash_ = base::HashPassword(base::Secret("right"), 4).value();
  std::deque<std::string> outcomes_;
  base::FakeClockRuntime clock_;
  PasswordPool pool_{&clock_, {.cost = 4, .threads = false}};
};

TEST_F(Passwords, ABurstOfIdenticalLoginsCostsOneHash) {
  for (size_t i = 0; i < PasswordPool::kCallersMax; ++i)
    Submit(Ann("right", std::to_string(i % 20'000)));
  EXPECT_EQ(Submit(Ann("right")), kBusy);
  const std::string& other = Submit(Ann("wrong"));
  AdvanceTime();
  EXPECT_EQ(Count("yes"), PasswordPool::kCallersMax);
  EXPECT_EQ(other, "no");
  EXPECT_EQ(pool_.hashes(), 2u);
}

TEST_F(Passwords, ACorrectPasswordIsCachedForTenMinutes) {
  EXPECT_EQ(Await(Ann("right")), "yes 0");
  AdvanceTime(absl::Seconds(599));
  EXPECT_EQ(Submit(Ann("right", "b")), "yes");
  AdvanceTime(absl::Seconds(1));
  EXPECT_EQ(Submit(Ann("right")), "");
}

TEST_F(Passwords, APasswordChangeInvalidatesTheCache) {
  Attempt old = Ann("right");
  EXPECT_EQ(Await(old), "yes 0");
  old.password_id = 2;
  old.hash = base::HashPassword(base::Secret("new"), 4).value();
  EXPECT_EQ(Await(old), "no 0");
  old.password_id = 1;  // After a restore, password ids may repeat.
  EXPECT_EQ(Await(old), "no 0");
}

TEST_F(Passwords, ATokenProofSkipsTheHashOnlyForAWellFormedPassword) {
  Attempt attempt = Ann("right");
  attempt.proven_by_token = true;
  EXPECT_EQ(Submit(attempt), "yes");
  for (const std::string& never :
       {std::string(), std::string("right\0", 6), std::string(73, 'x')}) {
    attempt.password = base::Secret(never);
    EXPECT_EQ(Await(attempt), "no 0");
  }
  EXPECT_EQ(pool_.hashes(), 3u);
}

TEST_F(Passwords, TheDelayGrowsWithFailuresWhetherOrNotTheUserExists) {
  Attempt nobody = User(1);
  nobody.hash = "";
  for (const Attempt& attempt : {Ann("wrong"), nobody}) {
    for (const int seconds : {0, 0, 0, 0, 1, 2, 4, 8, 16, 30, 30}) {
      EXPECT_EQ(Await(attempt), "no " + std::to_string(seconds));
    }
  }
  EXPECT_EQ(pool_.hashes(), 22u);
  EXPECT_EQ(Await(Ann("wrong", "b")), "no 0");
  AdvanceTime(LoginThrottle::kFailuresKeptFor);
  EXPECT_EQ(Await(Ann("wrong")), "no 0");
}

TEST_F(Passwords, ASuccessIsDelayedLikeAFailureAndResetsTheDelay) {
  Fail(6);
  EXPECT_EQ(Await(Ann("right")), "yes 4");
  EXPECT_EQ(Await(Ann("wrong")), "no 0");
}

TEST_F(Passwords, ARepeatedWrongPasswordDoesNotDelayTheCorrectOne) {
  Await(Ann("right"));
  for (int i = 0; i < 100; ++i) Submit(Ann("wrong"));
  AdvanceTime();
  EXPECT_EQ(Count("no"), 100u);
  Fail(20);
  EXPECT_EQ(Submit(Ann("right")), "yes");
}

TEST_F(Passwords, AClientThatTriesManyPasswordsGetsNoFastSuccess) {
  Attempt right = Ann("right");
  Await(right);
  GuessAndDisconnect(1, LoginThrottle::kGuessesMax);
  EXPECT_EQ(Submit(right), "yes");
  GuessAndDisconnect(0, 1);
  right.proven_by_token = true;
  EXPECT_EQ(Await(right), "yes 1");
  EXPECT_EQ(Await(Ann("wrong")), "no 1");
  EXPECT_EQ(pool_.hashes(), 3u);

  EXPECT_EQ(Submit(Ann("another")), "");
  EXPECT_EQ(Submit(Ann("another")), kBusy);
  EXPECT_EQ(Submit(right), kBusy);
  EXPECT_EQ(Submit(Ann("right", "b")), "yes");

  AdvanceTime(LoginThrottle::kForgetGuessInterval);
  EXPECT_EQ(Submit(right), "yes");
  GuessAndDisconnect(100, 101);
  EXPECT_EQ(Submit(right), "");
}

TEST_F(Passwords, CorrectPasswordsDoNotCountAsGuesses) {
  for (Attempt next = Ann("right"); next.password_id < 3 * LoginThrottle::kGuessesMax;
       ++next.password_id) {
    EXPECT_EQ(Await(next), "yes 0");
  }
}

TEST_F(Passwords, DelayedResponsesAreLimited) {
  Fail(4);
  for (size_t i = 0; i < PasswordPool::kDelayedMax; ++i) Submit(Ann("wrong"));
  AdvanceTime();
  EXPECT_EQ(Await(Ann("wrong")), std::string(kBusy) + " 0");
  EXPECT_EQ(Await(Ann("right", "b")), "yes 0");
}

TEST_F(Passwords, AddressesAreServedRoundRobinAndTheLongestQueueIsEvicted) {
  for (size_t i = 0; i < PasswordPool::kJobsMax; ++i) Submit(User(i));
  const std::string& newest = outcomes_.back();
  EXPECT_EQ(Submit(Ann("right")), kBusy);
  EXPECT_EQ(newest, "");
  const std::string& other = Submit(Ann("right", "b"));
  EXPECT_EQ(newest, kBusy);
  const std::string& equal = Submit(User(5000, "c"));
  for (int i = 0; i < 3; ++i) pool_.Step();
  EXPECT_EQ(other, "yes");
  EXPECT_EQ(equal, "yes");
  EXPECT_EQ(Count("yes"), 4u);
  EXPECT_EQ(Count(kBusy), 2u);
}

TEST_F(Passwords, AHashIsSkippedOnlyIfAllItsCallersHaveLeft) {
  GuessAndDisconnect(0, 3);
  EXPECT_EQ(pool_.hashes(), 0u);
  EXPECT_EQ(Count(kBusy), 3u);
  Attempt leaves = Ann("right");
  // Another caller arrives at the last moment.
  leaves.abandoned = [this] { return Submit(Ann("right")).empty(); };
  Await(leaves);
  EXPECT_EQ(Count("yes"), 2u);
  EXPECT_EQ(pool_.hashes(), 1u);
}

TEST_F(Passwords, StopFailsEveryCallerAndRevealsNoDelayedResult) {
  Fail(5);
  Submit(Ann("right"));
  AdvanceTime();
  Submit(User(1));
  const auto record = [this](const absl::StatusOr<std::string>& hash) {
    outcomes_.emplace_back(hash.status().message());
    Submit(Ann("right"));
  };
  pool_.Hash(base::Secret("new"), record);
  pool_.Stop();
  pool_.Hash(base::Secret("new"), record);
  EXPECT_EQ(Count(kServerStoppedMessage), 6u);
}

TEST_F(Passwords, HashesAreComputedOnALowPriorityThread) {
  const int own = getpriority(PRIO_PROCESS, 0);
  std::promise<std::string> made;
  absl::Status error;
  PasswordPool pool(base::Runtime::System(), {.cost = 5});
  pool.Hash(base::Secret("new"), [&](absl::StatusOr<std::string> hash) {
    EXPECT_EQ(getpriority(PRIO_PROCESS, 0), std::min(own + 10, 19));
    made.set_value(hash.value());
  });
  const std::string hash = made.get_future().get();
  EXPECT_THAT(hash, testing::StartsWith("$2b$05$"));
  EXPECT_TRUE(base::PasswordMatches(base::Secret("new"), hash));
  EXPECT_EQ(getpriority(PRIO_PROCESS, 0), own);
  pool.Hash(base::Secret(std::string(73, 'x')), [&](const auto& none) { error = none.status(); });
  EXPECT_TRUE(absl::IsInvalidArgument(error));
}

TEST_F(Passwords, AnIdleThreadWakesForADelayedResponse) {
  std::latch answered(LoginThrottle::kFailuresBeforeDelay);
  PasswordPool pool(base::Runtime::System(), {.cost = 4});
  for (int i = 0; i < LoginThrottle::kFailuresBeforeDelay; ++i) {
    pool.Check(Ann(std::to_string(i)), [&answered](absl::StatusOr<bool> matches) {
      EXPECT_FALSE(matches.value());
      answered.count_down();
    });
  }
  answered.wait();
}

TEST_F(Passwords, StopUnderLoadRespondsToEachCallerOnce) {
  std::atomic<int> unanswered = 0;
  std::atomic<bool> stopped = false;
  std::atomic_flag failed;
  std::latch in_flight(1);
  PasswordPool pool(base::Runtime::System(), {.cost = 4});
  std::vector<std::jthread> callers(3);
  for (std::jthread& caller : callers) {
    caller = std::jthread([&] {
      for (int i = 0; i < 5000 && !stopped; ++i) {
        const bool right = i % 2 == 0;
        ++unanswered;
        pool.Check(Ann(right ? "right" : std::to_string(i), std::to_string(i / 4)),
                   [&, right](const absl::StatusOr<bool>& matches) {
                     EXPECT_EQ(matches.value_or(right), right);
                     --unanswered;
                     if (!right && !failed.test_and_set()) in_flight.count_down();
                   });
      }
    });
  }
  in_flight.wait();
  pool.Stop();
  stopped = true;
  callers.clear();
  EXPECT_EQ(unanswered, 0);
  EXPECT_EQ(pool.waiting(), 0u);
}

}  // namespace
}  // namespace holdfast::server
