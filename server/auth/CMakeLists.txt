# etcd's Auth service, as where it was never enabled.
add_library(holdfast_server_auth STATIC
  auth_service.cc)
target_link_libraries(holdfast_server_auth
  PUBLIC holdfast_server_request)

# What logins compute, without the rest of a member.
add_library(holdfast_server_secrets STATIC jwt_tokens.cc password_pool.cc)
target_link_libraries(holdfast_server_secrets
  PUBLIC holdfast_crypto absl::any_invocable
  PRIVATE holdfast_server_rpc OpenSSL::Crypto nlohmann_json::nlohmann_json)
