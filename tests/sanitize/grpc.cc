// Shows ThreadSanitizer the order that gRPC promises for an operation: what came before its start
// happens before its completion is delivered. gRPC keeps that promise with lock-free queues.
#include <grpc/grpc.h>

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
