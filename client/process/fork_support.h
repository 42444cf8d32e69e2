// What the C API needs to take a client through a fork. The engine implements these functions.
#pragma once

namespace holdfast {
class Client;
}  // namespace holdfast

namespace holdfast::internal {

// holdfast.h describes these as hf_set_connected, hf_set_paused and hf_cancel_calls.
void SetConnected(Client& client, bool is_connected);
void SetPaused(Client& client, bool is_paused);
void CancelCalls(Client& client);
// See hf_close_write_sessions.
void CloseWriteSessions(Client& client);

// Clients that this thread opens from now on inherit the credentials of `parent`, if any.
void InheritCredentialsFrom(Client* parent);

}  // namespace holdfast::internal
