holdfast_test(unit_test unit
  DETERMINISTIC address_book_test.cc base_clock_test.cc base_codec_test.cc base_frames_test.cc
    base_log_limit_test.cc base_file_test.cc store_id_test.cc base_pem_test.cc
    base_rng_test.cc base_user_text_test.cc key_files_test.cc runtime_test.cc invariant_test.cc
    reasons_test.cc json_reader_test.cc text_forms_test.cc
  REAL_TIME eventually_test.cc base_bounded_queue_test.cc base_log_queue_test.cc
  LIBS holdfast_protocol holdfast_key_files holdfast_source_path OpenSSL::Crypto
    nlohmann_json::nlohmann_json)

# It links nothing of the product, so that `./dev check` can run it before the long build.
holdfast_test(source_rules_test unit
  DETERMINISTIC include_rules_test.cc runtime_rules_test.cc steady_waits_test.cc
  LIBS holdfast_warnings)
