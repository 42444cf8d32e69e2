// Coroutines for requests that make several calls to the store without blocking a thread.
//
// A Task starts when it is awaited, and continues on the thread that completes what it waits for.
// The caller is suspended until the task ends, so parameters may be references.
#pragma once

#include <atomic>
#include <coroutine>
#include <exception>
#include <functional>
#include <optional>
#include <utility>

#include "base/pool.h"

namespace holdfast::workers_kv {

template <class T>
class [[nodiscard]] Task {
 public:
  struct promise_type;
  using Handle = std::coroutine_handle<promise_type>;

  struct ResumeCaller : std::suspend_always {
    std::coroutine_handle<> await_suspend(Handle task) noexcept { return task.promise().caller; }
  };
  struct promise_type {
    std::optional<T> result;
    std::coroutine_handle<> caller;

    Task get_return_object() { return Task(Handle::from_promise(*this)); }
    std::suspend_always initial_suspend() noexcept { return {}; }
    ResumeCaller final_suspend() noexcept { return {}; }
    void return_value(T value) { result.emplace(std::move(value)); }
    void unhandled_exception() { std::terminate(); }
  };

  Task(Task&& other) noexcept : handle_(std::exchange(other.handle_, nullptr)) {}
  ~Task() {
    if (handle_) handle_.destroy();
  }

  bool await_ready() const { return false; }
  std::coroutine_handle<> await_suspend(std::coroutine_handle<> caller) {
    handle_.promise().caller = caller;
    return handle_;
  }
  T await_resume() { return *std::move(handle_.promise().result); }

 private:
  explicit Task(Handle handle) : handle_(handle) {}
  Handle handle_;
};

// The outermost coroutine. It frees itself, so it must own its parameters.
//
// It must not start before the call that creates it has returned. With GCC, that call and the
// coroutine share a count of references that is not atomic, and the coroutine may end on any
// thread.
struct [[nodiscard]] DetachedTask {
  struct promise_type {
    DetachedTask get_return_object() {
      return {std::coroutine_handle<promise_type>::from_promise(*this)};
    }
    std::suspend_always initial_suspend() noexcept { return {}; }
    std::suspend_never final_suspend() noexcept { return {}; }
    void return_void() {}
    void unhandled_exception() { std::terminate(); }
  };

  void Start() const&& { handle.resume(); }

  std::coroutine_handle<> handle;
};

// Turns a callback into something to await. The callback must be called exactly once, on any
// thread, before or after the coroutine begins to wait. Pass Callback() to the operation, and then
// co_await this object, which yields the callback's argument.
template <class T>
class Completion {
 public:
  std::function<void(T)> Callback() {
    return [this](T result) {
      result_.emplace(std::move(result));
      if (other_has_arrived_.exchange(true)) waiting_.resume();
    };
  }

  bool await_ready() const { return false; }
  bool await_suspend(std::coroutine_handle<> waiting) {
    waiting_ = waiting;
    return !other_has_arrived_.exchange(true);
  }
  T await_resume() { return *std::move(result_); }

 private:
  std::optional<T> result_;
  std::coroutine_handle<> waiting_;
  std::atomic<bool> other_has_arrived_ = false;
};

// Moves the coroutine to a thread pool. The result is false if the pool's queue is full. The
// coroutine then continues on its current thread.
class ContinueOn {
 public:
  explicit ContinueOn(base::Pool* pool) : pool_(pool) {}

  bool await_ready() const { return false; }
  bool await_suspend(std::coroutine_handle<> waiting) {
    // Once the job is posted, this object may already be destroyed.
    if (pool_->TryPost([waiting] { waiting.resume(); }) == base::Pool::PostResult::kAccepted)
      return true;
    moved_ = false;
    return false;
  }
  bool await_resume() const { return moved_; }

 private:
  base::Pool* const pool_;
  bool moved_ = true;
};

}  // namespace holdfast::workers_kv
