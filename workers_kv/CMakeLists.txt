# The Workers KV API, which both a member and the agent serve.
add_library(holdfast_workers_kv STATIC
  backend.cc binding.cc errors.cc expiry_clock.cc form.cc handler.cc input.cc json.cc layout.cc
  memory_budget.cc namespaces.cc reads.cc rest.cc store.cc writes.cc)
target_link_libraries(holdfast_workers_kv PUBLIC holdfast_wire_gateway PRIVATE OpenSSL::Crypto)
add_dependencies(holdfast_workers_kv holdfast_api_files)
