// Builds the JSON responses of the agent's calls for accounts (docs/reference/agent.md).
#pragma once

#include <functional>
#include <nlohmann/json.hpp>
#include <string_view>

#include "absl/status/status.h"
#include "holdfast/accounts.h"
#include "wire/http/http_message.h"

namespace holdfast::agent {

// Takes the response to one request. It may be called on any thread.
using RespondToCaller = std::function<void(server::HttpResponse)>;

server::HttpResponse AccountsResponse(int status, const nlohmann::json& body,
                                      server::HttpHeaders headers = {});
server::HttpResponse AccountsError(int status, std::string_view text,
                                   server::HttpHeaders headers = {});
// Returns the response to a credential that is not valid. It does not say why.
server::HttpResponse CredentialRefusal();
// Returns the response to a call that has failed for another reason, with the error's message.
server::HttpResponse AccountsFailure(const absl::Status& status);
nlohmann::json IdentityAsJson(const holdfast::Identity& who);

}  // namespace holdfast::agent
