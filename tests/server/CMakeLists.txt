foreach(folder changes concurrency http kv lease maintenance mirror peers rollouts schema start ui watch)
  add_subdirectory(${folder})
endforeach()
