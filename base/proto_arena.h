// Creates a Protobuf message in an arena, with every supported release of Protobuf.
#pragma once

#include <google/protobuf/arena.h>
#include <google/protobuf/stubs/common.h>

namespace holdfast::base {

// The arena owns the message and all of its fields.
template <class Message>
Message* NewInArena(google::protobuf::Arena* arena) {
#if GOOGLE_PROTOBUF_VERSION < 5026000
  // Before release 26, Create leaves the fields on the heap.
  return google::protobuf::Arena::CreateMessage<Message>(arena);
#else
  return google::protobuf::Arena::Create<Message>(arena);
#endif
}

}  // namespace holdfast::base
