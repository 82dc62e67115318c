//! The webhook receiver of the demo. It accepts every request of its own user, and passes on its headers with the time of arrival.

use std::net::SocketAddr;

use axum::Router;
use axum::extract::{ConnectInfo, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::any;
use campanile_core::recurrence::cron::parse_timestamp;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::scoreboard::Delivery;
use campanile_server::clock::Clock;
use campanile_server::local_user::{self, ClientSocket};

/// Maximum number of deliveries that wait to be printed. If there are more, responses are delayed.
const MAX_UNPRINTED: usize = 4_096;

#[derive(Clone)]
struct ReceiverState {
    /// Its address, if the system tells who connects to it.
    address: Option<SocketAddr>,
    clock: Clock,
    arrivals: mpsc::Sender<Delivery>,
}

/// Listens on a free port on loopback until the runtime ends.
pub(super) async fn start(clock: Clock) -> std::io::Result<(SocketAddr, mpsc::Receiver<Delivery>)> {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await?;
    let address = listener.local_addr()?;
    let (arrivals, incoming) = mpsc::channel(MAX_UNPRINTED);
    let state = ReceiverState { address: local_user::can_identify().then_some(address), clock, arrivals };
    let router = Router::new().fallback(any(receive)).with_state(state);
    tokio::spawn(async move {
        axum::serve(listener, router.into_make_service_with_connect_info::<SocketAddr>()).await
    });
    Ok((address, incoming))
}

async fn receive(
    State(state): State<ReceiverState>,
    ConnectInfo(remote): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
) -> (StatusCode, &'static str) {
    if state.address.is_some_and(|local| !ClientSocket::new(local, remote).is_own()) {
        return (StatusCode::UNAUTHORIZED, "this demo belongs to another user\n");
    }
    let Some(arrival) = read(&headers, state.clock) else {
        return (StatusCode::BAD_REQUEST, "not a Campanile request\n");
    };
    // An error means that the demo has ended.
    match state.arrivals.send(arrival).await {
        Ok(()) => (StatusCode::OK, "done\n"),
        Err(_) => (StatusCode::SERVICE_UNAVAILABLE, "the demo has ended\n"),
    }
}

fn read(headers: &HeaderMap, clock: Clock) -> Option<Delivery> {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    Some(Delivery {
        schedule: text("campanile-schedule")?.to_owned(),
        scheduled_at: parse_timestamp(text("campanile-scheduled-at")?)?,
        firing: text("campanile-firing")?.to_owned(),
        attempt: text("campanile-attempt")?.parse().ok()?,
        fencing_token: text("campanile-fencing-token")?.parse().ok()?,
        node: text("campanile-node")?.to_owned(),
        at: clock.now(),
    })
}
