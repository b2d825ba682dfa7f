//! The allocator and the entry point of the `ottla` binary.

#[global_allocator]
static ALLOCATOR: ottla_env::os::OsAllocator = ottla_env::os::OsAllocator;

fn main() -> std::process::ExitCode {
    ottla::main()
}
