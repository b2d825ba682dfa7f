//! The libFuzzer entry point of the target `web_token`, which is defined in `ottla_fuzz::target::logins`.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::target::logins::WEB_TOKEN;

fuzz_target!(init: WEB_TOKEN.begin(), |data: &[u8]| WEB_TOKEN.execute(data));
