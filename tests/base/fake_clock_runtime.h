// A runtime for tests that has real threads and waits, but a fake clock for the age of data. That
// clock moves only when the test calls Advance.
#pragma once

#include "absl/time/time.h"
#include "base/clock.h"
#include "base/runtime.h"

namespace holdfast::base {

class FakeClockRuntime final : public SystemRuntime {
 public:
  ~FakeClockRuntime() override { Drain(); }

  ClockSample Sample() const override { return clock_.Sample(); }
  void Advance(absl::Duration duration) { clock_.Advance(duration); }

 private:
  FakeClock clock_;
};

}  // namespace holdfast::base
