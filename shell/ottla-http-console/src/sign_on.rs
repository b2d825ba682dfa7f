//! The routes by which people log in at their identity provider, and log out.

use std::sync::Arc;

use hyper::{Method, StatusCode};
use ottla_broker::callers::login_listener;
use ottla_console::layout::LoginPage;
use ottla_http::answer::{self, HTML, HttpResponse};
use ottla_http::call::HttpCall;
use ottla_http::error::{HttpError, HttpResult};
use ottla_http::route::{HttpRoute, RouteRight};
use ottla_http::sign_on::{CALLBACK_PATH, LOGIN_PATH, PASSWORD_PATH, SignOn, redirect};

use crate::frame;

pub(super) fn routes() -> [HttpRoute; 5] {
    use RouteRight::{Each, Open};
    [
        HttpRoute::new((Method::GET, LOGIN_PATH), Open, "Begin a login", async |call: HttpCall| {
            sign_on(&call)?.begin(&call).await.or_else(|error| failure(&call, &error))
        }),
        HttpRoute::new(
            (Method::GET, CALLBACK_PATH),
            Open,
            "Finish a login",
            async |call: HttpCall| {
                sign_on(&call)?.finish(&call).await.or_else(|error| failure(&call, &error))
            },
        ),
        HttpRoute::new(
            (Method::GET, PASSWORD_PATH),
            Each("none"),
            "Log in with a password",
            async |call: HttpCall| {
                sign_on(&call)?;
                call.login
                    .map(|_| redirect("./"))
                    .ok_or_else(|| HttpError::new(40101, "send a user and a password"))
            },
        ),
        HttpRoute::new(
            (Method::POST, "/console/logout"),
            Open,
            "Log out",
            async |call: HttpCall| {
                frame::check_form_headers(&call)?;
                Ok(sign_on(&call)?.log_out())
            },
        ),
        HttpRoute::new(
            (Method::GET, "/console/logged-out"),
            Open,
            "The page after a logout",
            async |call: HttpCall| {
                sign_on(&call)?;
                if frame::session_context(&call.head).has_session {
                    return Ok(redirect("./"));
                }
                page(
                    &call,
                    StatusCode::OK,
                    "You are logged out",
                    "your identity provider may still know this browser",
                )
            },
        ),
    ]
}

fn sign_on(call: &HttpCall) -> HttpResult<&Arc<SignOn>> {
    let found = call.node()?.parts.get();
    found.ok_or_else(|| {
        HttpError::new(
            404,
            "this node has no sign-on; set ottla.console.oidc.issuer on every broker",
        )
    })
}

fn failure(call: &HttpCall, error: &HttpError) -> HttpResult<HttpResponse> {
    SignOn::report(call, error);
    page(call, error.status, "The login has failed", &error.message)
}

fn page(
    call: &HttpCall,
    status: StatusCode,
    title: &str,
    message: &str,
) -> HttpResult<HttpResponse> {
    let config = call.node()?.gateway.config();
    let mechanisms = login_listener(&config).map(|listener| config.sasl_mechanisms(&listener.name));
    let has_passwords =
        mechanisms.iter().flatten().any(|name| name != "OAUTHBEARER" && name != "GSSAPI");
    let html =
        frame::session_context(&call.head).login(&LoginPage { title, message, has_passwords });
    Ok(answer::with_status(
        status,
        answer::whole(HTML, frame::place_of(&call.head).make_relative(html)),
    ))
}
