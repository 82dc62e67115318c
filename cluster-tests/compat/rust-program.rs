//! Starts a frozen Rust program, as an example of the client of a release. `run.sh` copies both files there.
//!
//! It first prints the path of the client that it was built with, as the programs of `build-program.sh` do.

#[allow(dead_code, reason = "the frozen program has a `main` too")]
mod program;

#[tokio::main]
async fn main() -> Result<(), campanile_client::Error> {
    println!("sdk {}", campanile_client::SOURCE);
    let variable = |name| std::env::var(name).expect(name);
    let name = std::env::args().nth(1).expect("a name");
    program::run(&name, &variable("CAMPANILE_ENDPOINT"), variable("CAMPANILE_TOKEN_FILE").as_ref()).await
}
