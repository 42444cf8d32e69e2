// Tells ThreadSanitizer the ordering that gRPC guarantees for an operation: everything before its
// start happens before the delivery of its completion. gRPC implements this with lock-free queues.
#include <grpc/grpc.h>
#include <grpc/slice.h>

#include <memory>
#include <utility>

#include "absl/status/status.h"
#include "tests/sanitize/interpose.h"

using holdfast::sanitize::Acquire;
using holdfast::sanitize::Original;
using holdfast::sanitize::Release;

grpc_call_error grpc_call_start_batch(grpc_call* call, const grpc_op* ops, size_t nops, void* tag,
                                      void* reserved) {
  static const auto original = Original<decltype(grpc_call_start_batch)>("grpc_call_start_batch");
  Release(tag);
  return original(call, ops, nops, tag, reserved);
}

// From gRPC's src/core/lib/surface/completion_queue.h, which is not installed. Every operation ends
// here, whether its tag is a callback or goes to a queue.
struct grpc_cq_completion;
void grpc_cq_end_op(grpc_completion_queue* queue, void* tag, absl::Status error,
                    void (*done)(void*, grpc_cq_completion*), void* done_argument,
                    grpc_cq_completion* storage, bool internal) {
  static const auto original = Original<decltype(grpc_cq_end_op)>(
      "_Z14grpc_cq_end_opP21grpc_completion_queuePvN4absl7debian36StatusEPFvS1_P18grpc_cq_"
      "completionES1_S6_b");
  Acquire(tag);
  Release(tag);
  original(queue, tag, std::move(error), done, done_argument, storage, internal);
}

grpc_event grpc_completion_queue_next(grpc_completion_queue* cq, gpr_timespec deadline,
                                      void* reserved) {
  static const auto original =
      Original<decltype(grpc_completion_queue_next)>("grpc_completion_queue_next");
  const grpc_event event = original(cq, deadline, reserved);
  if (event.type == GRPC_OP_COMPLETE) Acquire(event.tag);
  return event;
}

// A slice that owns the program's memory frees it on whichever thread drops the last reference.
grpc_slice grpc_slice_new_with_user_data(void* p, size_t len, void (*destroy)(void*),
                                         void* user_data) {
  static const auto original =
      Original<decltype(grpc_slice_new_with_user_data)>("grpc_slice_new_with_user_data");
  struct Owner {
    void (*destroy)(void*);
    void* user_data;
  };
  const auto acquire_and_destroy = [](void* argument) {
    Acquire(argument);
    const std::unique_ptr<Owner> owner(static_cast<Owner*>(argument));
    owner->destroy(owner->user_data);
  };
  auto* const owner = new Owner{destroy, user_data};
  Release(owner);
  return original(p, len, acquire_and_destroy, owner);
}
