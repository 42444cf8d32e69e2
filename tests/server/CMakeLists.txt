foreach(folder changes concurrency http kv lease maintenance mirror peers rollouts start ui watch)
  add_subdirectory(${folder})
endforeach()
