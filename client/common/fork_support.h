// What the C API needs to take a client through a fork. The engine implements these functions.
#pragma once

namespace holdfast {
class Client;
}  // namespace holdfast

namespace holdfast::internal {

// holdfast.h describes these two as hf_set_connected and hf_set_paused.
void SetConnected(Client& client, bool is_connected);
void SetPaused(Client& client, bool is_paused);

// Clients that this thread opens from now on inherit the credentials of `parent`, if any.
void InheritCredentialsFrom(Client* parent);

}  // namespace holdfast::internal
