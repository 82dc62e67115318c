//! The layout of every stored type at a released version: each struct, each variant and each field, by position.
//!
//! Names are not stored, so they are not compared. Golden bytes and replayed logs find what positions do not show, such as
//! two swapped fields of one type.

use campanile_core::machine::command::Command;
use campanile_core::machine::snapshot::MachineSnapshot;
use campanile_core::model::event::EventRow;
use campanile_core::model::reply::Reply;

use super::tracer::Tracer;
use crate::formats::{RELEASED, data_text};

fn layout() -> String {
    let mut tracer = Tracer::default();
    tracer.trace::<Command>();
    tracer.trace::<EventRow>();
    tracer.trace::<Reply>();
    tracer.trace::<MachineSnapshot>();
    tracer.describe()
}

#[test]
#[ignore = "slow"]
fn every_stored_type_keeps_the_layout_of_each_released_version() {
    let without_name = |line: &str| line.split(" //").next().map(str::to_owned);
    for version in RELEASED {
        let (released, current) = (data_text(version, "layout.txt"), version.scope(layout).unwrap());
        for (released, current) in
            released.lines().chain(["(the end)"]).zip(current.lines().chain(["(the end)"]))
        {
            assert!(
                without_name(released) == without_name(current),
                "the layout of version {version} has changed; see \"Add a field\" in docs/development/formats.md\n\
                 released: {released}\n current: {current}"
            );
        }
    }
}
