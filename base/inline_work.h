// Lets a thread do a piece of blocking work itself once it has finished its current step, instead
// of waking the thread that usually does that work (docs/internals/decisions/050-lone-writes.md).
//
// A thread that can afford to block creates an InlineWork. Code that runs within its lifetime may
// put one piece of work into it. The thread then either runs that work or hands it over.
//
// An InlineWork belongs to the thread that created it, and a thread has at most one.
#pragma once

#include <cstdint>
#include <utility>

#include "absl/functional/any_invocable.h"

namespace holdfast::base {

class InlineWork {
 public:
  enum class Where : uint8_t {
    kHere,      // Do the work now. It may block.
    kElsewhere  // Leave the work to its usual thread, without blocking.
  };
  // It is called exactly once, on this thread.
  using Work = absl::AnyInvocable<void(Where) &&>;

  InlineWork() { current_ = this; }
  ~InlineWork() { Decline(); }
  InlineWork(const InlineWork&) = delete;
  InlineWork& operator=(const InlineWork&) = delete;

  // Returns this thread's InlineWork if it takes work now, and otherwise null.
  static InlineWork* Vacant() {
    return current_ != nullptr && !current_->has_work() ? current_ : nullptr;
  }
  // REQUIRES: Vacant has just returned this object.
  void Put(Work work) { work_ = std::move(work); }

  bool has_work() const { return work_ != nullptr; }
  // Runs the work, which may put the next piece. REQUIRES: has_work().
  void Run() { std::exchange(work_, nullptr)(Where::kHere); }
  // Hands over the work, if there is any, and takes no more.
  void Decline() {
    current_ = nullptr;
    if (has_work()) std::exchange(work_, nullptr)(Where::kElsewhere);
  }

 private:
  static inline thread_local InlineWork* current_ = nullptr;
  Work work_;
};

}  // namespace holdfast::base
