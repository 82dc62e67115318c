//! The layout of every stored type at a released version: each struct, each variant and each field, by position.
//!
//! Names are not stored, so they are not compared. Golden bytes and replayed logs find what positions do not show, such as
//! two swapped fields of one type.

use campanile_core::command::Command;
use campanile_core::event::EventRow;
use campanile_core::format::FormatVersion;
use campanile_core::reply::Reply;
use campanile_core::snapshot::MachineSnapshot;

use super::tracer::Tracer;

fn layout() -> String {
    let mut tracer = Tracer::default();
    tracer.trace::<Command>();
    tracer.trace::<EventRow>();
    tracer.trace::<Reply>();
    tracer.trace::<MachineSnapshot>();
    tracer.describe()
}

#[test]
fn every_stored_type_keeps_the_layout_of_version_4() {
    let (released, current) =
        (include_str!("../../data/v4/layout.txt"), FormatVersion(4).scope(layout).unwrap());
    let without_name = |line: &str| line.split(" //").next().map(str::to_owned);
    for (released, current) in released.lines().chain(["(the end)"]).zip(current.lines().chain(["(the end)"]))
    {
        assert!(
            without_name(released) == without_name(current),
            "the layout of version 4 has changed; see \"Add a field\" in CONTRIBUTING.md\n\
             released: {released}\n current: {current}"
        );
    }
}
