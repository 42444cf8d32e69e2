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
constexpr char kGone[] = "etcdserver: server stopped";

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
  const std::string& Ask(Attempt attempt) {
    std::string& answer = answers_.emplace_back();
    pool_.Check(std::move(attempt), [&answer](const absl::StatusOr<bool>& result) {
      EXPECT_EQ(answer, "");
      answer = !result.ok() ? std::string(result.status().message()) : *result ? "yes" : "no";
    });
    return answer;
  }
  void Pass(absl::Duration time = absl::ZeroDuration()) {
    clock_.Advance(time);
    while (pool_.Step()) {
    }
  }
  // Submits a login attempt, and returns the result followed by the number of seconds that it took.
  std::string Await(Attempt attempt) {
    const std::string& answer = Ask(std::move(attempt));
    int seconds = 0;
    for (Pass(); answer.empty() && seconds < 100; ++seconds) Pass(absl::Seconds(1));
    return answer + " " + std::to_string(seconds);
  }
  void Fail(int times) {
    for (int i = 0; i < times; ++i) ASSERT_THAT(Await(Ann("wrong")), testing::StartsWith("no"));
  }
  void GuessAndLeave(size_t from, size_t to) {
    for (size_t i = from; i < to; ++i) {
      Attempt guess = Ann(std::to_string(i));
      guess.abandoned = [] { return true; };
      Ask(guess);
    }
    Pass();
  }
  size_t Count(const std::string& answer) const { return std::ranges::count(answers_, answer); }

  void TearDown() override {
    EXPECT_EQ(pool_.waiting(), Count(""));
    pool_.Stop();
    EXPECT_EQ(Count(""), 0u);
    EXPECT_EQ(pool_.waiting(), 0u);
  }

  const std::string hash_ = base::HashPassword(base::Secret("right"), 4).value();
  std::deque<std::string> answers_;
  base::FakeClockRuntime clock_;
  PasswordPool pool_{&clock_, {.cost = 4, .threads = false}};
};

TEST_F(Passwords, AStormOfOneAccountIsOneHash) {
  for (size_t i = 0; i < PasswordPool::kCallersMax; ++i)
    Ask(Ann("right", std::to_string(i % 20'000)));
  EXPECT_EQ(Ask(Ann("right")), kBusy);
  const std::string& other = Ask(Ann("wrong"));
  Pass();
  EXPECT_EQ(Count("yes"), PasswordPool::kCallersMax);
  EXPECT_EQ(other, "no");
  EXPECT_EQ(pool_.hashes(), 2u);
}

TEST_F(Passwords, WhatPassedIsRememberedForTenMinutes) {
  EXPECT_EQ(Await(Ann("right")), "yes 0");
  Pass(absl::Seconds(599));
  EXPECT_EQ(Ask(Ann("right", "b")), "yes");
  Pass(absl::Seconds(1));
  EXPECT_EQ(Ask(Ann("right")), "");
}

TEST_F(Passwords, ARememberedPasswordEndsWithItsChange) {
  Attempt old = Ann("right");
  EXPECT_EQ(Await(old), "yes 0");
  old.password_id = 2;
  old.hash = base::HashPassword(base::Secret("new"), 4).value();
  EXPECT_EQ(Await(old), "no 0");
  old.password_id = 1;  // After a restore, password ids may repeat.
  EXPECT_EQ(Await(old), "no 0");
}

TEST_F(Passwords, AProofSparesTheHashOfAPasswordThatCanBe) {
  Attempt attempt = Ann("right");
  attempt.proven = true;
  EXPECT_EQ(Ask(attempt), "yes");
  for (const std::string& never :
       {std::string(), std::string("right\0", 6), std::string(73, 'x')}) {
    attempt.password = base::Secret(never);
    EXPECT_EQ(Await(attempt), "no 0");
  }
  EXPECT_EQ(pool_.hashes(), 3u);
}

TEST_F(Passwords, FailuresAreHeldLongerAndLongerWhetherTheUserExistsOrNot) {
  Attempt nobody = User(1);
  nobody.hash = "";
  for (const Attempt& attempt : {Ann("wrong"), nobody}) {
    for (const int seconds : {0, 0, 0, 0, 1, 2, 4, 8, 16, 30, 30}) {
      EXPECT_EQ(Await(attempt), "no " + std::to_string(seconds));
    }
  }
  EXPECT_EQ(pool_.hashes(), 22u);
  EXPECT_EQ(Await(Ann("wrong", "b")), "no 0");
  Pass(Guessing::kFailuresKeptFor);
  EXPECT_EQ(Await(Ann("wrong")), "no 0");
}

TEST_F(Passwords, AYesIsHeldAsANoAndEndsTheRow) {
  Fail(6);
  EXPECT_EQ(Await(Ann("right")), "yes 4");
  EXPECT_EQ(Await(Ann("wrong")), "no 0");
}

TEST_F(Passwords, AMisconfiguredNeighbourHarmsNobody) {
  Await(Ann("right"));
  for (int i = 0; i < 100; ++i) Ask(Ann("wrong"));
  Pass();
  EXPECT_EQ(Count("no"), 100u);
  Fail(20);
  EXPECT_EQ(Ask(Ann("right")), "yes");
}

TEST_F(Passwords, WhoTriesManyGetsNoQuickYes) {
  Attempt right = Ann("right");
  Await(right);
  GuessAndLeave(1, Guessing::kGuessesMax);
  EXPECT_EQ(Ask(right), "yes");
  GuessAndLeave(0, 1);
  right.proven = true;
  EXPECT_EQ(Await(right), "yes 1");
  EXPECT_EQ(Await(Ann("wrong")), "no 1");
  EXPECT_EQ(pool_.hashes(), 3u);

  EXPECT_EQ(Ask(Ann("another")), "");
  EXPECT_EQ(Ask(Ann("another")), kBusy);
  EXPECT_EQ(Ask(right), kBusy);
  EXPECT_EQ(Ask(Ann("right", "b")), "yes");

  Pass(Guessing::kOneGuessForgottenIn);
  EXPECT_EQ(Ask(right), "yes");
  GuessAndLeave(100, 101);
  EXPECT_EQ(Ask(right), "");
}

TEST_F(Passwords, PasswordsThatPassAreNoGuesses) {
  for (Attempt next = Ann("right"); next.password_id < 3 * Guessing::kGuessesMax;
       ++next.password_id) {
    EXPECT_EQ(Await(next), "yes 0");
  }
}

TEST_F(Passwords, HeldAnswersHaveALimit) {
  Fail(4);
  for (size_t i = 0; i < PasswordPool::kHeldMax; ++i) Ask(Ann("wrong"));
  Pass();
  EXPECT_EQ(Await(Ann("wrong")), std::string(kBusy) + " 0");
  EXPECT_EQ(Await(Ann("right", "b")), "yes 0");
}

TEST_F(Passwords, AddressesTakeTurnsAndTheLongestLinePays) {
  for (size_t i = 0; i < PasswordPool::kJobsMax; ++i) Ask(User(i));
  const std::string& newest = answers_.back();
  EXPECT_EQ(Ask(Ann("right")), kBusy);
  EXPECT_EQ(newest, "");
  const std::string& other = Ask(Ann("right", "b"));
  EXPECT_EQ(newest, kBusy);
  const std::string& equal = Ask(User(5000, "c"));
  for (int i = 0; i < 3; ++i) pool_.Step();
  EXPECT_EQ(other, "yes");
  EXPECT_EQ(equal, "yes");
  EXPECT_EQ(Count("yes"), 4u);
  EXPECT_EQ(Count(kBusy), 2u);
}

TEST_F(Passwords, AHashIsSparedOnlyIfAllHaveLeft) {
  GuessAndLeave(0, 3);
  EXPECT_EQ(pool_.hashes(), 0u);
  EXPECT_EQ(Count(kBusy), 3u);
  Attempt leaves = Ann("right");
  // Another caller arrives at the last moment.
  leaves.abandoned = [this] { return Ask(Ann("right")).empty(); };
  Await(leaves);
  EXPECT_EQ(Count("yes"), 2u);
  EXPECT_EQ(pool_.hashes(), 1u);
}

TEST_F(Passwords, StopAnswersEverybodyAndTellsNoHeldAnswer) {
  Fail(5);
  Ask(Ann("right"));
  Pass();
  Ask(User(1));
  const auto note = [this](const absl::StatusOr<std::string>& hash) {
    answers_.emplace_back(hash.status().message());
    Ask(Ann("right"));
  };
  pool_.Hash(base::Secret("new"), note);
  pool_.Stop();
  pool_.Hash(base::Secret("new"), note);
  EXPECT_EQ(Count(kGone), 6u);
}

TEST_F(Passwords, HashesAreMadeOnAThreadThatGivesWay) {
  const int own = getpriority(PRIO_PROCESS, 0);
  std::promise<std::string> made;
  absl::Status refusal;
  PasswordPool pool(base::Runtime::System(), {.cost = 5});
  pool.Hash(base::Secret("new"), [&](absl::StatusOr<std::string> hash) {
    EXPECT_EQ(getpriority(PRIO_PROCESS, 0), std::min(own + 10, 19));
    made.set_value(hash.value());
  });
  const std::string hash = made.get_future().get();
  EXPECT_THAT(hash, testing::StartsWith("$2b$05$"));
  EXPECT_TRUE(base::PasswordMatches(base::Secret("new"), hash));
  EXPECT_EQ(getpriority(PRIO_PROCESS, 0), own);
  pool.Hash(base::Secret(std::string(73, 'x')), [&](const auto& none) { refusal = none.status(); });
  EXPECT_TRUE(absl::IsInvalidArgument(refusal));
}

TEST_F(Passwords, AnIdleThreadWakesForAHeldAnswer) {
  std::latch answered(Guessing::kHeldFromFailure);
  PasswordPool pool(base::Runtime::System(), {.cost = 4});
  for (int i = 0; i < Guessing::kHeldFromFailure; ++i) {
    pool.Check(Ann(std::to_string(i)), [&answered](absl::StatusOr<bool> matches) {
      EXPECT_FALSE(matches.value());
      answered.count_down();
    });
  }
  answered.wait();
}

TEST_F(Passwords, StoppedAmidCallersItAnswersEachOnce) {
  std::atomic<int> unanswered = 0;
  std::atomic<bool> stopped = false;
  std::atomic_flag failed;
  std::latch under_way(1);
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
                     if (!right && !failed.test_and_set()) under_way.count_down();
                   });
      }
    });
  }
  under_way.wait();
  pool.Stop();
  stopped = true;
  callers.clear();
  EXPECT_EQ(unanswered, 0);
  EXPECT_EQ(pool.waiting(), 0u);
}

}  // namespace
}  // namespace holdfast::server
