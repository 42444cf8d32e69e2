// The calls of the C API that return their most used results in the caller's buffer.
#include <string>
#include <string_view>

#include "holdfast/holdfast.h"

namespace {

void SetReply(std::string_view bytes, hf_reply* reply) {
  reply->size = bytes.size();
  if (bytes.size() <= sizeof(reply->bytes)) bytes.copy(reply->bytes, bytes.size());
}

}  // namespace

extern "C" {

hf_read* hf_mirror_get_reply(const hf_mirror* mirror, const char* key, size_t key_size,
                             hf_reply* reply) {
  hf_read* read = nullptr;
  reply->size = HF_NO_REPLY;
  if (hf_mirror_get(mirror, {key, key_size}, &read, &reply->error) != HF_OK) return nullptr;
  if (hf_read_size(read) == 0) return read;
  const hf_bytes value = hf_read_entry(read, 0).value;
  SetReply({value.data, value.size}, reply);
  return read;
}

hf_identity* hf_accounts_check_api_key_reply(const hf_accounts* accounts, const char* key,
                                             size_t key_size, hf_reply* reply) {
  hf_identity* who = nullptr;
  reply->size = HF_NO_REPLY;
  if (hf_accounts_check_api_key(accounts, {key, key_size}, &who, &reply->error) != HF_OK)
    return nullptr;
  std::string names = hf_identity_name(who);
  for (size_t i = 0; const char* const scope = hf_identity_scope(who, i); ++i)
    names.append(1, '\0').append(scope);
  SetReply(names, reply);
  return who;
}

}  // extern "C"
